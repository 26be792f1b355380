/**
 * HTML elements as functions: `div({ class: 'card' }, p('text'))`. Node.js runs this code without a build step, so it
 * cannot use JSX.
 */
import { type ComponentChild, h, isValidElement, type JSX } from 'preact'

export type Markup = JSX.Element
type Tag = keyof JSX.IntrinsicElements

export interface ElementFunction<Name extends Tag> {
  (attributes: JSX.IntrinsicElements[Name], ...children: ComponentChild[]): Markup
  (...children: (Markup | string | number | false | null | undefined | ComponentChild[])[]): Markup
}

const isAttributes = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value) && !isValidElement(value)

export const tags = new Proxy({} as { readonly [Name in Tag]: ElementFunction<Name> }, {
  get:
    (_, name: string) =>
    (first: ComponentChild, ...rest: ComponentChild[]) =>
      isAttributes(first) ? h(name, first, ...rest) : h(name, null, first, ...rest),
})
