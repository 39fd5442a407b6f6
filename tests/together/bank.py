"""Accounts of different types between which money moves. Every reader, and every file, must find the same sum.

Each hash tag has one bank. An account opens with far more than is ever moved, so one that was evicted and then created
again by a transfer is known by its balance.
"""
OPENING = 10 ** 12
ADD = {'string': ['INCRBY', 'KEY', 'N'], 'hash': ['HINCRBY', 'KEY', 'money', 'N'], 'zset': ['ZINCRBY', 'KEY', 'N', 'money'],
       'bits': ['BITFIELD', 'KEY', 'INCRBY', 'i64', 800000, 'N'], 'fees': ['INCRBY', 'KEY', 'N']}
READ = {'string': ['GET', 'KEY'], 'hash': ['HGET', 'KEY', 'money'], 'zset': ['ZSCORE', 'KEY', 'money'],
        'bits': ['BITFIELD_RO', 'KEY', 'GET', 'i64', 800000], 'fees': ['GET', 'KEY']}
FORMS = ('transaction', 'declared keys', 'computed keys')


def key_of(tag, account):
    return f'{tag.decode()}bank:{account}'


def atomic(form, tag, steps):
    """The commands that run the steps (account, command, amount) as one. The last reply lists their results."""
    if form == 'transaction':
        lines = [[{'KEY': key_of(tag, account), 'N': amount}.get(word, word) for word in words]
                 for account, words, amount in steps]
        return [['MULTI'], *lines, ['EXEC']]

    def key(index):
        return f'KEYS[{index}]' if form == 'declared keys' else f'ARGV[#ARGV] .. "{steps[index - 1][0]}"'

    # A call fails for a key that has moved away. That must happen before the first write.
    probes = [f'redis.call("EXISTS", {key(index)})' for index in range(1, len(steps) + 1)]
    calls = ['redis.call(%s)' % ', '.join({'KEY': key(index), 'N': f'ARGV[{index}]'}.get(word, f'"{word}"') for word in words)
             for index, (_, words, _) in enumerate(steps, 1)]
    keys = [key_of(tag, account) for account, _, _ in (steps if form == 'declared keys' else steps[:1])]
    script = '%s return {%s}' % (' '.join(probes), ', '.join(calls))
    return [['EVAL', script, len(keys), *keys, *(amount for _, _, amount in steps), key_of(tag, '')]]


def opening(tag):
    return atomic('transaction', tag, [(account, words, OPENING) for account in ADD for words in (['DEL', 'KEY'], ADD[account])])


def transfer(rng, tag):
    """Costs a fee of 1, so that account counts the transfers."""
    source, target = rng.sample(list(ADD)[:-1], 2)
    amount = rng.randrange(1, 1000)
    return atomic(rng.choice(FORMS), tag,
                  [(source, ADD[source], -amount - 1), ('fees', ADD['fees'], 1), (target, ADD[target], amount)])


def audit(tag, form='transaction'):
    return atomic(form, tag, [(account, words, 0) for account, words in READ.items()])


def count_transfers(reply, where):
    """Checks the sum in the reply of an audit. Returns None if an account is missing."""
    balances = [int(value[0] if isinstance(value, list) else value or 0) for value in reply]
    if min(balances) < OPENING // 2:
        return None
    assert sum(balances) == len(READ) * OPENING, f'{where}: the sum has changed: {[value - OPENING for value in balances]}'
    return balances[-1] - OPENING
