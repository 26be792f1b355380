export const jobPositional = {
  type: 'string',
  demandOption: true,
  describe: 'Name of the job',
} as const
