/**
 * The scripts that connect a shell to `complete.ts`. They contain no list of commands, so a saved script works with
 * later releases. They never evaluate a completion candidate as shell code.
 */

/**
 * The program cannot cancel a DNS lookup, and cannot exit during one. `RES_OPTIONS` shortens the wait for an
 * unresponsive name server from ten seconds to one.
 */
const completeCommand = (line: string): string =>
  `RES_OPTIONS='timeout:1 attempts:1' command jangada __complete ${line} </dev/null 2>/dev/null`

const bash = `# Completion of jangada for bash. In ~/.bashrc: source <(jangada completion bash)
_jangada() {
  local -a lines words paths
  mapfile -t lines < <(${completeCommand('"${COMP_LINE:0:COMP_POINT}"')})
  local word=\${lines[1]-} option= each
  [[ $word == -*=* ]] && option=\${word%%=*}=
  words=("\${lines[@]:2}")
  words=("\${words[@]%% *}")
  case \${lines[0]-} in
    files) mapfile -t paths < <(compgen -f -- "\${word#"$option"}") ;;
    directories) mapfile -t paths < <(compgen -d -- "\${word#"$option"}") ;;
  esac
  for each in "\${paths[@]}"; do words+=("$option$each"); done

  # bash splits words at "@", ":" and "=", and replaces only the last piece, which is $2.
  local piece=$2 kept=
  [[ $word == *"$piece" ]] || piece=\${piece//\\\\/}
  [[ $word == *"$piece" ]] && kept=\${word%"$piece"}
  COMPREPLY=("\${words[@]#"$kept"}")
  # With this option, bash quotes what it inserts, and ends the names of directories with a slash.
  if ((\${#paths[@]})) || [[ \${COMPREPLY[*]} == *\\\\* ]]; then compopt -o filenames; fi
}
complete -F _jangada jangada
`

const zsh = `#compdef jangada
# Completion of jangada for zsh. In ~/.zshrc, after compinit: source <(jangada completion zsh)
_jangada() {
  local -a lines candidates
  local line word option result=1 typed="\${words[1,CURRENT-1]} $QIPREFIX$PREFIX"
  lines=("\${(@f)$(${completeCommand('"$typed"')})}")
  compset -P 1 '-*=' && option=\${lines[2]%%=*}=
  for line in "\${(@)lines[3,-1]}"; do
    word=\${\${line%% *}#$option}
    word=\${\${word//\\\\/\\\\\\\\}//:/\\\\:}
    if [[ $line == *' '* ]]; then candidates+=("$word:\${line#* }"); else candidates+=("$word"); fi
  done
  _describe jangada candidates && result=0
  case $lines[1] in
    files) _files && result=0 ;;
    directories) _files -/ && result=0 ;;
  esac
  return result
}
# zsh either loads this file from $fpath at the first Tab, or reads it with "source".
if [[ $funcstack[1] == _jangada ]]; then _jangada "$@"; else compdef _jangada jangada; fi
`

const fish = `# Completion of jangada for fish. Save it as ~/.config/fish/completions/jangada.fish
function __jangada_complete
    set -l typed (commandline --current-process --cut-at-cursor | string collect)
    set -l lines (${completeCommand('"$typed"')})
    string replace ' ' \\t -- $lines[3..]
    # fish completes paths for a command that it does not know.
    set -l token (commandline --current-token --cut-at-cursor)
    switch "$lines[1]"
        case files
            complete --do-complete "__jangada_paths $token"
        case directories
            complete --do-complete "__jangada_paths $token" | string match '*/'
    end
end
complete --command jangada --erase
complete --command jangada --no-files --arguments '(__jangada_complete)'
`

export const scripts = { bash, zsh, fish } as const
