"""Draws the steps for a group. A procedure that does not fit the layout yields nothing."""
import group_actions as act
from group import DEFAULTS, DOWN_AFTER_S, MACHINE_COUNT
from processes import KILL, saves
from steps import STOPS, Step


class Procedures:
    def __init__(self, layout, random):
        self.layout, self.random, self.choice = layout, random, random.choice
        self.machines = [parts for number in range(MACHINE_COUNT) if (parts := layout.on_machine(number))]
        self.everything = layout.servers + layout.sentinels

    def way(self, may_save=True):
        return self.choice([way for way in STOPS if may_save and self.layout.can_save or not saves(way, self.layout.options)])

    def batches(self, parts):
        """All at once, by machine, by role or one by one, in any order."""
        roles = [['primary'], self.layout.servers[1:], self.layout.sentinels]
        division = self.choice(([parts], self.machines, self.machines, roles, [[part] for part in parts]))
        batches = [batch for each in division if (batch := [part for part in each if part in parts])]
        return self.random.sample(batches, len(batches))

    def plan(self, parts, way=None, delay_s=None, is_primary_first=False):
        starts = self.batches(parts)
        if delay_s is None:
            delay_s = self.choice((0, DOWN_AFTER_S + 2)) if len(starts) <= MACHINE_COUNT else 0
        if is_primary_first and delay_s:
            starts.sort(key=lambda batch: 'primary' not in batch)
        return act.Reboot(way or self.way(), self.batches(parts), starts, delay_s, self.choice((0, 1, 20, 20)))

    def some_parts(self):
        return self.choice((['primary'], [self.choice(self.layout.servers)], self.choice(self.machines), self.layout.servers))

    def restart_some(self):
        yield Step(act.reboot, self.plan(self.some_parts()))

    def restart_all(self):
        yield Step(act.reboot, self.plan(self.everything))

    def lose_power(self):
        """The machines return one after the other, and a replica may have saved more than the primary."""
        if self.layout.replica_count and self.layout.can_save:
            starts = self.choice((self.machines, self.random.sample(self.machines, len(self.machines))))
            yield Step(act.lose_power, self.choice(([], self.layout.servers[1:], self.layout.servers[1:])),
                       act.Reboot(KILL, [self.everything], starts, DOWN_AFTER_S + 2, 20))

    def recreate_some(self):
        number = self.choice(range(len(self.layout.servers)))
        parts = self.choice(([self.layout.servers[number]], self.machines[number]))
        yield Step(act.recreate, self.plan(parts), self.choice(('as primaries', 'as primaries', 'in their roles')),
                   self.choice((None, 'data', 'folder', 'folder')))

    def recreate_all(self):
        if self.layout.replica_count:
            yield Step(act.recreate, self.plan(self.everything, delay_s=0),
                       self.choice(('as primaries', 'as primaries', 'in their roles')), self.choice((None, 'folder')))

    def change_addresses(self):
        if self.layout.replica_count:
            numbers = self.random.sample(range(len(self.layout.servers)), self.choice((1, 2)))
            is_swap = len(numbers) == 2
            parts = [part for number in numbers for part in self.machines[number]]
            yield Step(act.change_addresses, self.plan(parts), is_swap)

    def fail_over(self):
        if self.layout.has_sentinels:
            yield Step(act.fail_over)

    def lose_primary_while_replica_lags(self):
        if self.layout.has_sentinels and self.layout.replica_count == 2:
            yield Step(act.lose_primary_while_replica_lags, self.plan(['primary'], KILL, DOWN_AFTER_S))

    def change_persistence(self):
        if not self.layout.disk_dumps:
            options = self.layout.options
            change = self.choice((*[{'appendonly': 'yes' if options['appendonly'] == 'no' else 'no'}] * 3,
                                  {'save': '' if options['save'] else DEFAULTS['save']}))
            yield Step(act.change_persistence, change, self.choice(('CONFIG SET', 'CONFIG REWRITE', 'file')),
                       self.plan(self.everything, delay_s=0))

    def restore(self):
        if self.layout.can_save:
            when = self.choice(('before', 'after', 'after', 'after'))
            aof = self.choice((*['switch off'] * 3, 'remove', 'restore too', 'forget'))
            parts = self.choice((['primary'], self.layout.servers, self.everything, self.everything))
            # A final save would overwrite the copy. Sentinels that keep running would replace a primary that stays away.
            plan = self.plan(parts, self.way(may_save=when == 'after'), None if parts is self.everything else 0, True)
            yield Step(act.restore, self.choice((0, 0, 1, 3)), self.choice((None, 'FLUSHDB', 'FLUSHALL')),
                       self.choice(list(act.COPY_COMMANDS)), when, aof if self.layout.options['appendonly'] == 'yes' else None,
                       plan, effect='restore')

    def refresh(self):
        if self.layout.can_save and not self.layout.replica_count:
            yield Step(act.refresh, 5 if self.layout.disk_dumps else 2, self.choice((None, self.way(), self.way())),
                       self.choice((False, False, True)))

    def start_neighbour(self):
        yield Step(act.start_neighbour, self.choice(('', '', DEFAULTS['save'])))

    WEIGHTS = {restart_some: 3, restart_all: 2, lose_power: 2, recreate_some: 4, recreate_all: 2, change_addresses: 2,
               fail_over: 1, lose_primary_while_replica_lags: 1, change_persistence: 2, restore: 5, refresh: 3,
               start_neighbour: 1}


def draw(layout, random, step_count):
    """`layout` must be that of a running group, because steps change its options."""
    yield Step(act.create)
    while step_count > 0:
        procedure, = random.choices(list(Procedures.WEIGHTS), Procedures.WEIGHTS.values())
        for step in procedure(Procedures(layout, random)):
            yield step
            step_count -= 3 if layout.has_sentinels else 1  # Sentinels take long to settle.
