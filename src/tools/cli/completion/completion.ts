import { defineCommand } from '../command.ts'
import { printJson } from '../output.ts'
import { scripts } from './scripts.ts'

export const completion = defineCommand({
  command: 'completion [shell]',
  describe: 'Print a shell completion script',
  builder: (yargs) =>
    yargs
      .positional('shell', {
        choices: Object.keys(scripts) as (keyof typeof scripts)[],
        default: 'bash' as const,
        describe: 'Name of the shell',
      })
      .example('$0 completion fish > ~/.config/fish/completions/jangada.fish', '')
      .epilogue(
        'For bash or zsh, add "source <(jangada completion SHELL)" to ~/.bashrc or ~/.zshrc. Tab then completes ' +
          'commands, options, files, and the names of units, machines, projects, services and contexts.',
      ),
  handler: async ({ environment, shell, json }) => {
    if (json) printJson(environment, { shell, script: scripts[shell] })
    else environment.printText(scripts[shell])
  },
})
