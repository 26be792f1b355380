/**
 * The plugin of oxlint with the rules that oxlint lacks. `.oxlintrc.json` says where each rule applies, and
 * test/tidy/lint-rules.test.ts has an example of each.
 */

/** A rule that reports the nodes that match `selector` (the syntax of ESLint's selectors) and `isWrong`. */
function forbid(selector, message, isWrong = () => true) {
  return {
    create: (context) => ({
      [selector]: (node) => {
        if (isWrong(node, context.sourceCode)) context.report({ node, message })
      },
    }),
  }
}

const withoutCast = (node) => (/^TS(As|Satisfies)/.test(node?.type) ? node.expression : node)
const isConditional = (node) => node.type === 'ConditionalExpression'

function spreadsLiteral({ argument }) {
  return ['ArrayExpression', 'ObjectExpression'].includes(withoutCast(argument).type)
}

/** With a spread, as in `const [first] = [...a, ...b]`, the position of a value is not known in advance. */
function isListOfValues(node) {
  const list = withoutCast(node)
  if (list?.type !== 'ArrayExpression') return false
  return list.elements.every((element) => element?.type !== 'SpreadElement')
}

function packsAssignments({ left, right }, sourceCode) {
  if (left.type !== 'ArrayPattern' || !isListOfValues(right)) return false
  const texts = (list) => list.elements.map((each) => each && sourceCode.getText(each))
  const isSwap = texts(left).join() === texts(withoutCast(right)).toReversed().join()
  return !isSwap
}

function isInsideExpression({ parent }) {
  // The rule no-sequences allows a sequence only in the head of a loop.
  const wholes = [
    'ExpressionStatement',
    'ArrowFunctionExpression',
    'ForStatement',
    'SequenceExpression',
  ]
  return !wholes.includes(parent.type)
}

/** `a ? x : b ? y : z` on one line reads like a table. Any other nesting does not. */
function isDecisionTree({ test, consequent, alternate, loc }) {
  if (isConditional(test) || isConditional(consequent)) return true
  if (!isConditional(alternate)) return false
  return isConditional(alternate.alternate) || loc.start.line !== loc.end.line
}

/** `...(a && b && { c })` is the way to write an optional property. */
function guardsObject({ operator, left, right, parent }) {
  const isChain = operator === '&&' && left.operator === '&&'
  return (
    isChain && withoutCast(right).type === 'ObjectExpression' && parent.type !== 'SpreadElement'
  )
}

/** The names of texts for people, also as the end of a longer name such as `lastMessage`. */
const messageName =
  /(?:message|reason|detail|description|summary|problem|failure|warning|remedy|hint|why)$/i
/** Two words, or the `Next: ` of a sentence. A value of an enum has no space. */
const prose = /[a-z]{2}:? | [a-z]{2}/i
const searches = [
  'startsWith',
  'endsWith',
  'includes',
  'indexOf',
  'lastIndexOf',
  'match',
  'matchAll',
  'search',
]
const rewrites = ['split', 'replace', 'replaceAll']

function isMessage(node) {
  switch (node?.type) {
    case 'Identifier':
      return messageName.test(node.name)
    case 'MemberExpression':
      return !node.computed && messageName.test(node.property.name)
    case 'ChainExpression':
    case 'TSAsExpression':
    case 'TSNonNullExpression':
      return isMessage(node.expression)
    case 'LogicalExpression':
      return isMessage(node.left) || isMessage(node.right)
    case 'CallExpression':
      return /^describe[A-Z]/.test(node.callee.name) || isMessage(node.callee.object)
    default:
      return false
  }
}

/** Follows a constant of the same file. An imported one is judged by its name. */
function isProse(node, sourceCode) {
  if (node?.type === 'Literal') return prose.test(node.raw)
  if (node?.type === 'TemplateLiteral')
    return node.quasis.some(({ value }) => prose.test(value.raw))
  if (node?.type !== 'Identifier') return false
  let scope = sourceCode.getScope(node)
  while (scope && !scope.set.has(node.name)) scope = scope.upper
  const [definition] = scope?.set.get(node.name).defs ?? []
  if (definition?.type === 'ImportBinding') return /(?:Text|Message|Prefix)$/.test(node.name)
  const value = definition?.node.init
  return value?.type === 'Literal' && prose.test(value.raw)
}

/** Two messages may be compared with each other, to notice a change, and one with '', to see whether it exists. */
function readsMessage(node, sourceCode) {
  const compares = (a, b) => isMessage(a) && isProse(b, sourceCode)
  if (node.type === 'SwitchCase') return compares(node.parent.discriminant, node.test)
  if (node.type === 'BinaryExpression') {
    const { operator, left, right } = node
    return /^[!=]==$/.test(operator) && (compares(left, right) || compares(right, left))
  }
  const { object, property } = node.callee
  const [argument] = node.arguments
  if (['test', 'exec'].includes(property?.name)) return isMessage(argument)
  if (searches.includes(property?.name)) return isMessage(object)
  return rewrites.includes(property?.name) && compares(object, argument)
}

function readsSystemdWord({ left, right, discriminant }) {
  const isWord = (node) => {
    const value = node.expression ?? node
    return ['active', 'sub', 'systemdSub'].includes(value.property?.name ?? value.name)
  }
  return discriminant ? isWord(discriminant) : isWord(left) && typeof right.value === 'string'
}

/** The names of the functions that begin a watch, a timer or a task, or that wait for one. */
const workName =
  /^(?:(?:start|follow|watch|poll|wake)(?:[A-Z]|$)|(?:run|request|after|sleep|listen|attach|then|catch|finally)$)/
const callsAtOnce = ['map', 'flatMap', 'forEach']
const calledName = ({ callee }) => callee?.property?.name ?? callee?.name ?? ''

/** `node` and all that is evaluated with it. That excludes the functions that it only defines. */
function evaluatedNodes(node, visitorKeys) {
  if (!node) return []
  if (/Function/.test(node.type) && !callsAtOnce.includes(calledName(node.parent))) return []
  const children = (visitorKeys[node.type] ?? []).flatMap((key) => node[key])
  return [node, ...children.flatMap((child) => evaluatedNodes(child, visitorKeys))]
}

/** Follows the calls of the class's own methods. Any other function is judged by its name. */
function startsWork(member, { visitorKeys }) {
  const bodies = new Set([member.kind === 'constructor' ? member.value.body : member.value])
  for (const body of bodies) {
    for (const node of evaluatedNodes(body, visitorKeys)) {
      if (node.operator === 'void') return true
      if (node.type !== 'CallExpression') continue
      const name = calledName(node)
      if (node.callee.object?.type !== 'ThisExpression') {
        if (workName.test(name)) return true
        continue
      }
      const method = member.parent.body.find(({ key }) => key?.name === name)?.value
      if (method?.async) return true
      bodies.add(method?.body)
    }
  }
  return false
}

export default {
  meta: { name: 'jangada' },
  rules: {
    'no-literal-spread': forbid(
      'SpreadElement',
      "Write the items in place. To keep a flag beside its value, write [['-m', size], '-q'].flat().",
      spreadsLiteral,
    ),
    'no-packed-declaration': forbid(
      'VariableDeclarator',
      'Write one declaration for each name.',
      ({ id, init }) => id.type === 'ArrayPattern' && isListOfValues(init),
    ),
    'no-packed-assignment': forbid(
      'AssignmentExpression',
      'Write one assignment for each name.',
      packsAssignments,
    ),
    'no-inner-assignment': forbid(
      'AssignmentExpression',
      'Write the assignment as a statement of its own.',
      isInsideExpression,
    ),
    'no-conditional-tree': forbid(
      'ConditionalExpression',
      'Write this decision with "if", or as a function with early returns.',
      isDecisionTree,
    ),
    'no-guarded-object': forbid(
      'LogicalExpression',
      'Write these conditions with "if", or as a function with early returns.',
      guardsObject,
    ),
    'no-void-construction': forbid(
      'UnaryExpression',
      'A constructor starts nothing. Give the class a method, such as start().',
      ({ operator, argument }) => operator === 'void' && argument.type === 'NewExpression',
    ),
    'no-work-in-constructor': forbid(
      'MethodDefinition[kind="constructor"], PropertyDefinition',
      'A constructor or a field begins no watch, timer or task. Do that in start().',
      startsWork,
    ),
    'no-message-matching': forbid(
      'CallExpression, BinaryExpression, SwitchCase',
      'A message is only for people. Add a typed field where the message is made, and read that.',
      readsMessage,
    ),
    'no-systemd-words': forbid(
      'BinaryExpression, SwitchStatement',
      "systemd's words are only for display. Read the state of the run (base/units/run.ts).",
      readsSystemdWord,
    ),
    'no-current-date': forbid(
      'NewExpression',
      'Read the time from the Clock port.',
      (node) => node.callee.name === 'Date' && node.arguments.length === 0,
    ),
    'no-promise': forbid(
      'Identifier[name="Promise"], AwaitExpression, ForOfStatement[await=true]',
      'The core is synchronous. Wait in src/node, and pass the result.',
    ),
  },
}
