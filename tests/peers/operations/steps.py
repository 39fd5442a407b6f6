"""Draws the steps of a sequence. They come in procedures, and each procedure starts from a whole cluster with known roles."""
import actions as act

PROCESS_FAULTS = (act.kill, act.stop, act.pause)


class Step:
    """gives_up: the writes that the operator abandons: 'away', 'since backup', or a list of keys.
    needs_service: the procedure ends here unless both clusters serve all keys.
    survived: with a metadata log, the guide promises service 'always', or 'by a majority' if each shard keeps a node.
    The loss of one zone or machine is survived by a majority, and 'also like Valkey'."""

    def __init__(self, action, *arguments, gives_up=(), needs_service=False, survived=None):
        self.action, self.arguments = action, arguments
        self.gives_up, self.needs_service, self.survived = gives_up, needs_service, survived

    def __str__(self):
        return ' '.join(getattr(word, '__name__', str(word)) for word in (self.action, *self.arguments))


class Procedures:
    """A procedure that does not fit the layout yields nothing."""

    def __init__(self, layout, random, primaries):
        self.layout, self.random, self.choice = layout, random, random.choice
        self.all_replicas = [node for node in layout.nodes if node not in primaries]
        self.shard = random.choice(layout.shards)
        self.other_shards = [shard for shard in layout.shards if shard != self.shard]
        self.primary = primaries[self.shard]
        self.replicas = [node for node in layout.members(self.shard) if node != self.primary]
        random.shuffle(self.replicas)

    def some(self, nodes, most):
        return self.random.sample(nodes, min(self.random.randint(1, most), len(nodes)))

    def maybe(self, *steps):
        return steps if self.random.random() < 0.5 else ()

    def lose_nodes(self):
        lost = self.choice(([self.primary], self.some(self.layout.nodes, 3), self.all_replicas or [self.primary]))
        yield Step(self.choice(PROCESS_FAULTS), lost, survived='by a majority')
        yield from self.maybe(Step(act.start, lost[:1]))
        yield Step(act.lose_primary, self.choice(PROCESS_FAULTS), self.choice(self.layout.shards), needs_service=True)

    def lose_replicas_in_turn(self):
        for node in self.some(self.all_replicas, 5):
            yield Step(self.choice(PROCESS_FAULTS), [node], survived='always')

    def lose_site(self):
        places = self.choice((self.layout.site_of, self.layout.site_of, self.layout.machine_of))
        place = self.choice(places)
        lost = [node for node in self.layout.nodes if places[node] == place]
        if self.random.random() < 0.3:
            lost = [node for node in self.layout.nodes if node not in lost]
        fault = self.choice((*PROCESS_FAULTS, act.cut, act.cut, act.reject))
        known_places = self.layout.site_of if self.layout.has_zones else self.layout.machine_of
        is_one_place = places is known_places and len({places[node] for node in lost}) == 1
        # The guide's row for 1 + 2: replicas on machines of their own can replace the primary, so it stops without both.
        can_elect = len(self.layout.shards) == 1 and len({self.layout.machine_of[node] for node in lost}) > 1
        yield Step(fault, lost, survived='also like Valkey' if is_one_place and not can_elect else 'by a majority')
        if self.random.random() < 0.7:
            yield Step(act.take_over, gives_up='away')
            if fault in (act.kill, act.stop):
                yield from self.maybe(Step(act.delete, lost, needs_service=True), Step(act.forget, lost))

    def restart(self):
        nodes = self.choice(([self.primary], self.layout.members(self.shard), list(self.layout.nodes)))
        yield Step(act.restart, self.choice((act.kill, act.stop)), nodes)

    def lose_data(self):
        if self.replicas:
            yield from self.maybe(Step(self.choice(PROCESS_FAULTS), self.replicas))
            yield Step(act.restart, act.delete_data, [self.primary])

    def fail_over(self):
        if self.replicas:
            for node in self.some([node for node in self.all_replicas if node != self.replicas[0]], 1):
                yield from self.maybe(Step(self.choice(PROCESS_FAULTS), [node], survived='always'))
            yield Step(act.fail_over, self.replicas[0], *self.choice(([], ['FORCE'], ['FORCE'], ['TAKEOVER'])))
            yield from self.maybe(Step(act.lose_primary, self.choice(PROCESS_FAULTS), self.shard, needs_service=True))

    def replace_node(self):
        if self.replicas:
            node = self.choice((self.primary, self.replicas[0]))
            yield Step(act.delete, [node], survived='by a majority')
            yield Step(act.take_over)
            yield from self.maybe(Step(act.forget, [node]))

    def replace_shard(self):
        if self.other_shards:
            nodes, slots = self.layout.members(self.shard), self.layout.slots[self.shard]
            yield Step(act.delete, nodes, gives_up=[self.layout.fixed_keys[self.shard], self.layout.movable_keys[self.shard]])
            yield self.choice((Step(act.forget, nodes), Step(act.free_slots, slots)))
            yield Step(act.add_primary, self.primary, slots, self.choice(('MEET', 'ADDSLOTS')))

    def remove_replica(self):
        for node in self.replicas[:1]:
            forget, reset = Step(act.forget, [node]), Step(act.reset, node, self.choice(('SOFT', 'HARD')))
            yield from self.choice(([forget], [reset], [forget, reset], [Step(act.stop, [node]), forget]))

    def forget_primary(self):
        if self.other_shards:
            yield Step(act.forget_live_primary, self.shard)

    def move_replica(self):
        if self.replicas and self.other_shards:
            target = self.choice(self.other_shards)
            yield Step(act.replicate, self.replicas[0], target)
            yield Step(act.lose_primary, self.choice(PROCESS_FAULTS), self.shard, needs_service=True)

    def move_slot(self):
        if self.other_shards:
            target = self.choice(self.other_shards)
            for node in self.some(self.all_replicas, 1):
                yield from self.maybe(Step(act.stop, [node]))
            yield Step(act.move_slot, self.layout.movable_keys[self.shard], target)
            yield Step(act.lose_primary, self.choice(PROCESS_FAULTS), self.choice((self.shard, target)), needs_service=True)

    def restore(self):
        yield Step(act.flush)
        yield Step(act.restore, self.choice(list(act.FILES)), self.maybe(*self.replicas[:1]), gives_up='since backup')

    ALL = (lose_nodes, lose_nodes, lose_replicas_in_turn, lose_site, lose_site, lose_site, restart, lose_data, fail_over,
           fail_over, replace_node, replace_shard, remove_replica, remove_replica, forget_primary, move_replica, move_slot,
           restore, restore)


def draw(layout, random, step_count):
    """Yields (primaries before, steps, primaries afterwards) for each procedure."""
    primaries = list(layout.shards)
    while step_count > 0:
        steps = list(random.choice(Procedures.ALL)(Procedures(layout, random, primaries)))
        if steps:
            after = [random.choice([primaries[shard], *layout.members(shard)]) for shard in layout.shards]
            yield primaries, steps, after
            primaries = after
            step_count -= len(steps) + 2  # Two steps make the cluster whole again.
