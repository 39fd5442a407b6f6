"""Reduces a plan that fails to one with fewer rounds, steps and options that fails in the same way."""
import dataclasses

from world.search import trial
from world.search.setups import free_options

SCHEDULES = 2  # A smaller plan has another schedule, so it gets several chances to fail.
RUNS_MAX = 120
# Other options, the steps or the checks need these.
KEPT_OPTIONS = ('save', 'cluster-secret', 'maxmemory', 'memory-budgets', 'repl-diskless-sync-delay', 'appendfsync')


def without(items, index):
    return items[:index] + items[index + 1:]


def simpler_plans(plan):
    """Yields (a name for the change, the plan), the largest reductions first."""
    def with_setup(**changes):
        return dataclasses.replace(plan, setup=dataclasses.replace(plan.setup, **changes))

    if plan.ending:
        yield 'ending', dataclasses.replace(plan, ending='')
    for index, steps in enumerate(plan.rounds):
        yield repr(steps), dataclasses.replace(plan, rounds=without(plan.rounds, index))
    for steps in plan.rounds:
        for position, step in enumerate(steps if len(steps) > 1 else ()):
            rounds = [without(steps, position) if each is steps else each for each in plan.rounds]
            yield repr(step), dataclasses.replace(plan, rounds=rounds)
    options = plan.setup.options
    if free := set(options) & set(free_options()):
        yield 'free options', with_setup(options={name: value for name, value in options.items() if name not in free})
    if plan.setup.spare:
        yield 'spare', with_setup(spare='')
    for name in options:
        if name not in KEPT_OPTIONS and len(options) < 20:
            yield name, with_setup(options={other: value for other, value in options.items() if other != name})


def reduce(plan, signature, result):
    """Returns the smallest plan that was found, and its result."""
    if result.round_count < len(plan.rounds):
        plan = dataclasses.replace(plan, rounds=plan.rounds[:result.round_count])
    tried = set()
    for _ in range(RUNS_MAX // SCHEDULES):
        name, candidate = next(((name, each) for name, each in simpler_plans(plan) if name not in tried), (None, None))
        if not candidate:
            break
        tried.add(name)
        for offset in range(SCHEDULES):
            attempt = dataclasses.replace(candidate, seed=candidate.seed + offset)
            if signature in (outcome := trial.run(attempt)).failures:
                plan, result = attempt, outcome
                break
    return plan, result
