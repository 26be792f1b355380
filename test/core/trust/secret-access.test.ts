import t from 'tap'
import {
  checkMachineMayReadSecret,
  checkLimitedTokenMayUseSecret,
  type SecretRequestFacts,
} from '../../../src/core/trust/secret-access.ts'

const allowed = {
  unit: 'api-1.service',
  name: 'db',
  isPlaced: true,
  unitSecrets: ['db'],
  record: { name: 'db', units: ['web.service', 'api-*'] },
}

t.test('a machine reads a secret only if one of its placed units uses the secret', async (t) => {
  t.equal(checkMachineMayReadSecret(allowed), undefined)
  t.equal(
    checkMachineMayReadSecret({ ...allowed, record: { name: 'db' } }),
    undefined,
    'a secret without unit patterns is not restricted',
  )
  const cases = [
    [{ isPlaced: false }, 'JGD_FORBIDDEN', 'not placed on this machine'],
    [{ unitSecrets: ['key'] }, 'JGD_FORBIDDEN', 'does not name the secret db'],
    [{ record: { name: 'db', units: ['web*'] } }, 'JGD_FORBIDDEN', 'may not use the secret db'],
    [{ record: undefined }, 'JGD_NOT_FOUND', 'the secret db does not exist'],
  ] satisfies readonly [Partial<SecretRequestFacts>, string, string][]
  for (const [change, code, message] of cases) {
    t.match(checkMachineMayReadSecret({ ...allowed, ...change }), { code, message }, message)
  }
})

t.test('a limited token may use only secrets that were allowed for its units', async (t) => {
  const limits = { units: ['web-*'] }
  const refusalFor = (units?: string[]) =>
    checkLimitedTokenMayUseSecret(limits, 'web-1.service', 'db', {
      name: 'db',
      ...(units && { units }),
    })
  t.equal(refusalFor(['web-*']), undefined)
  t.equal(refusalFor(['*']), undefined)
  t.match(refusalFor(), { code: 'JGD_FORBIDDEN', hint: /jangada secret allow db web-1\.service/ })
  t.match(refusalFor(['api-*']), { code: 'JGD_FORBIDDEN' })
  const future = checkLimitedTokenMayUseSecret(limits, 'web-1.service', 'db', undefined)
  t.match(
    future,
    { code: 'JGD_FORBIDDEN' },
    'a secret that does not exist yet is refused too: another team could create it',
  )
})
