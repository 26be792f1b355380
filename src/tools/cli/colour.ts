/**
 * Colour in the output of the commands. Only this file decides whether output has colour, and only it contains the
 * escape codes.
 */
import type { CliEnvironment } from './environment.ts'

/** SGR codes of ECMA-48. The terminal's theme chooses the shades, so they are legible on its background. */
const codes = { red: 31, green: 32, yellow: 33, blue: 34, magenta: 35, cyan: 36, dim: 2 } as const

export type Colour = keyof typeof codes

/** A part of a line. `printLines` escapes its text, and then adds the colour. */
export type Span = string | { readonly text: string; readonly colour: Colour | undefined }

/** Returns the text in a colour. Returns it unchanged if `colour` is undefined, or if colour is switched off. */
export type Paint = (colour: Colour | undefined, text: string) => string

/**
 * Only a terminal gets colour. `NO_COLOR` turns colour off if it is set and not empty, whatever its value
 * (https://no-color.org). A terminal with `TERM=dumb` cannot show colour.
 */
export const hasColour = (isTty: boolean, variables: CliEnvironment['colourVariables']): boolean =>
  isTty && (variables.NO_COLOR ?? '') === '' && variables.TERM !== 'dumb'

export const painter =
  (isOn: boolean): Paint =>
  (colour, text) =>
    isOn && colour !== undefined ? `\u001b[${codes[colour]}m${text}\u001b[0m` : text

const colourSequence = new RegExp(String.raw`\u001b\[[0-9;:]{0,32}m`, 'g')

/** Removes the colours that another program has written, such as those in the output of a unit. */
export const withoutColours = (text: string): string => text.replace(colourSequence, '')

/** Red is left out, because it means failure. */
const labelColours: readonly Colour[] = ['cyan', 'yellow', 'green', 'magenta', 'blue']

/**
 * The colour of the label at `index` (from 0), such as a unit's name in merged logs. Consecutive labels get different
 * colours.
 */
export const labelColour = (index: number): Colour =>
  labelColours[index % labelColours.length] ?? 'cyan'
