/**
 * Replaces the package `string-width` in the binary and in the tests. yargs lays out its help text with it at every
 * command. Loading the package takes a fifth of the run time of a short command, because it prepares tables for emoji.
 * The length of the string is enough, because every character of our help texts is one column wide, and they have no colours.
 */
export default (text) => text.length
