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


def atomic(form, steps, padding=0):
    """The commands that run the steps (tag, account, command, amount) as one. The last reply lists their results.

    A script reads its first key `padding` times between two steps, so that it takes longer."""
    keys = [key_of(tag, account) for tag, account, _, _ in steps]
    if form == 'transaction':
        lines = [[{'KEY': name, 'N': amount}.get(word, word) for word in words]
                 for name, (_, _, words, amount) in zip(keys, steps)]
        return [['MULTI'], *lines, ['EXEC']]

    def key(index):
        return f'KEYS[{index}]' if form == 'declared keys' else f'ARGV[{len(steps) + index}] .. "{steps[index - 1][1]}"'

    # A call fails for a key that has moved away. That must happen before the first write.
    probes = [f'redis.call("EXISTS", {key(index)})' for index in range(1, len(steps) + 1)]
    calls = ['redis.call(%s)' % ', '.join({'KEY': key(index), 'N': f'ARGV[{index}]'}.get(word, f'"{word}"') for word in words)
             for index, (_, _, words, _) in enumerate(steps, 1)]
    if padding:
        probes.append(f'local function padded(reply) for _ = 1, {padding} do redis.call("EXISTS", KEYS[1]) end return reply end')
        calls = [f'padded({call})' for call in calls]
    declared = keys if form == 'declared keys' else keys[:1]
    script = '%s return {%s}' % (' '.join(probes), ', '.join(calls))
    return [['EVAL', script, len(declared), *declared, *(step[3] for step in steps), *(key_of(step[0], '') for step in steps)]]


def opening(tag):
    return atomic('transaction', [(tag, account, words, OPENING) for account in ADD for words in (['DEL', 'KEY'], ADD[account])])


def transfer_steps(rng, tag):
    """Costs a fee of 1, so that account counts the transfers."""
    source, target = rng.sample(list(ADD)[:-1], 2)
    amount = rng.randrange(1, 1000)
    return [(tag, source, ADD[source], -amount - 1), (tag, 'fees', ADD['fees'], 1), (tag, target, ADD[target], amount)]


def transfer(rng, tag, padding=0):
    return atomic(rng.choice(FORMS), transfer_steps(rng, tag), padding)


def joint_transfer(rng, tags, padding=0):
    """One script with a transfer in each of the banks, interleaved. In a cluster their slots must be on one node."""
    transfers = [transfer_steps(rng, tag) for tag in tags]
    return atomic('computed keys', [step for steps in zip(*transfers) for step in steps], padding)


def audit(tag, form='transaction'):
    return atomic(form, [(tag, account, words, 0) for account, words in READ.items()])


def count_transfers(reply, where):
    """Checks the sum in the reply of an audit. Returns None if an account is missing."""
    balances = [int(value[0] if isinstance(value, list) else value or 0) for value in reply]
    if min(balances) < OPENING // 2:
        return None
    assert sum(balances) == len(READ) * OPENING, f'{where}: the sum has changed: {[value - OPENING for value in balances]}'
    return balances[-1] - OPENING
