"""Draws a plan from a seed: a setup, and rounds of steps that overlap. A plan is plain data, and `trial.run` carries it out."""
import dataclasses
import pprint
import random

from world.search import applications, copies, faults, loads, operations, verbs  # noqa: F401  They register the steps.
from world.search.catalog import KINDS
from world.search.setups import Setup, draw_setup

# How often each group of steps is drawn, in each kind of run.
MIXTURES = [{'load': 2, 'fault': 3, 'process': 3, 'operation': 3, 'verb': 2}] * 4 + [
    {'load': 2, 'fault': 2, 'process': 3},
    {'load': 2, 'process': 2, 'operation': 3},
    {'load': 2, 'operation': 2, 'verb': 3},
    {'load': 2, 'operation': 3},
    {'fault': 3, 'operation': 3},
    {'load': 1},
]
USUAL_S = 0.3  # The assumed duration of a step that has none.


@dataclasses.dataclass
class Plan:
    seed: int  # Of the scheduler and the clients.
    setup: Setup
    rounds: list  # Each is a list of steps. After each, everything is repaired and checked.
    ending: str = ''  # How all nodes are restarted at rest, in the end: 'stop', 'kill' or 'power'.

    def __str__(self):
        """Python source."""
        setup = {name: value for name, value in vars(self.setup).items() if value != getattr(Setup(), name)}
        fields = ',\n          '.join(f'{name}=' + pprint.pformat(value, width=100, compact=True).replace('\n', '\n' + ' ' * 18)
                                      for name, value in setup.items())
        rounds = ',\n     '.join('[' + ',\n      '.join(map(repr, steps)) + ']' for steps in self.rounds)
        return f'Plan(\n    {self.seed},\n    Setup({fields}),\n    [{rounds}],\n    {self.ending!r})'

    def labels(self):
        """Words for the table of known faults: the kinds of steps, their arguments and the options."""
        steps = [step for steps in self.rounds for step in steps]
        pairs = [*self.setup.options.items(), *self.setup.later_options.items(),
                 *(pair for step in steps for pair in step.items())]
        return {self.setup.kind, *(step['do'] for step in steps), *(name for name, _ in pairs),
                *(f'{name}={value}' for name, value in pairs)}


def draw_time(rng, earlier):
    """At the start of an earlier step, within it, or at its end: those are the moments at which two steps interfere."""
    if not earlier:
        return 0.5
    other = rng.choice(earlier)
    share = rng.choice([0, rng.random(), rng.random(), rng.random(), 1])
    return round(other['at'] + share * other.get('seconds', USUAL_S) + rng.choice([0.002, 0.02, 0.2]) * rng.random(), 4)


def draw_round(rng, setup, kinds, mixture):
    drawn = []
    for group in rng.choices(list(mixture), list(mixture.values()), k=rng.choice([1, 2, 2, 3, 3, 3, 4, 5])):
        kind, = rng.choices(kinds[group], [kind.weight for kind in kinds[group]])
        drawn.append({'do': kind.name, **kind.draw(rng, setup)})
    if rng.random() < 0.7:  # Conditions that last come first, so that the other steps fall into them.
        drawn.sort(key=lambda step: (KINDS[step['do']].group not in ('load', 'fault'), 'seconds' not in step))
    steps = []
    for step in drawn:
        steps.append({'at': draw_time(rng, steps), **step})
    return sorted(steps, key=lambda step: step['at'])


def draw_plan(seed):
    rng = random.Random(seed)
    setup, mixture, share = draw_setup(rng), rng.choice(MIXTURES), rng.choice([0.3, 0.6, 1])
    kinds = {}
    for group in mixture:
        possible = [kind for kind in KINDS.values() if kind.group == group and kind.needs(setup)]
        if possible:  # Each run leaves some kinds out, so that the others meet more often.
            kinds[group] = [kind for kind in possible if rng.random() < share] or [rng.choice(possible)]
    mixture = {group: mixture[group] for group in kinds}
    rounds = [draw_round(rng, setup, kinds, mixture) for _ in range(rng.choice([2, 3, 4]))]
    return Plan(seed, setup, rounds, rng.choice(['', 'stop', 'kill', 'power']))
