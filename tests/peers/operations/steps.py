"""Draws the steps of a sequence. They come in procedures, and each procedure starts from a whole cluster with known roles."""
import actions as act
import files
import verbs
from processes import CLEAN_STOPS, HAND_OVER, KILL, PAUSE, TERMINATE, restart, saves, start, stop, stop_primary

STOPS = (*CLEAN_STOPS, *[TERMINATE] * 2, *[KILL] * 5)
FAULTS = (*STOPS, *[PAUSE] * 4)
PROMOTING = (act.create, verbs.create, act.arrange, act.add_primary, act.fail_over, act.take_over, act.switch_and_kill)


class Step:
    """effect: what the operator means to do to the data: 'backup', 'flush', 'restore' or 'takeover'.
    needs: the procedure ends here unless both clusters have full 'service', or that and the 'roles' of its beginning.
    writes: clients write after the step.
    survived: with a metadata log, the guide promises service 'always', or 'by a majority' if each shard keeps a node.
    The loss of one zone or machine is survived by a majority, and 'also like Valkey'.
    may_stop: with a metadata log, the guide says that the shard stops although every stop was clean."""

    def __init__(self, action, *arguments, effect=None, needs=None, writes=True, survived=None, may_stop=False):
        self.action, self.arguments, self.may_stop = action, arguments, may_stop
        self.effect, self.needs, self.writes, self.survived = effect, needs, writes, survived
        self.promotes = action in PROMOTING or HAND_OVER in arguments

    def __str__(self):
        return ' '.join(getattr(word, '__name__', str(word)) for word in (self.action, *self.arguments))


class Procedures:
    """A procedure that does not fit the layout yields nothing."""

    def __init__(self, layout, random, primaries):
        self.layout, self.random, self.choice = layout, random, random.choice
        self.primaries = primaries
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

    def lose_primary(self, shard):
        # If only some nodes may be elected, it matters which node is the primary.
        is_uniform = len({node in self.layout.standby for node in self.layout.members(shard)}) == 1
        return Step(stop_primary, self.choice(FAULTS), shard, needs='service' if is_uniform else 'roles')

    def scope(self):
        """The primaries and the replicas of one shard or of all."""
        return self.choice((([self.primary], self.replicas), *[(self.primaries, self.all_replicas)] * 2))

    def left_stopped(self, groups, replicas):
        return [node for node in self.choice(([], [], replicas)) if any(node in group for group in groups)]

    def lose_nodes(self):
        lost = self.choice(([self.primary], self.some(self.layout.nodes, 3), self.all_replicas or [self.primary]))
        yield Step(stop, self.choice(FAULTS), lost, survived='by a majority')
        yield from self.maybe(Step(start, lost[:1]))
        yield self.lose_primary(self.choice(self.layout.shards))

    def lose_replicas_in_turn(self):
        for node in self.some(self.all_replicas, 5):
            yield Step(stop, self.choice(FAULTS), [node], survived='always')

    def lose_site(self):
        places = self.choice((self.layout.site_of, self.layout.site_of, self.layout.machine_of))
        place = self.choice(places)
        lost = [node for node in self.layout.nodes if places[node] == place]
        if self.random.random() < 0.3:
            lost = [node for node in self.layout.nodes if node not in lost]
        fault = self.choice((*[[stop, self.choice(FAULTS)]] * 3, [act.cut], [act.cut], [act.reject]))
        known_places = self.layout.site_of if self.layout.has_zones else self.layout.machine_of
        is_one_place = places is known_places and len({places[node] for node in lost}) == 1
        # The guide's row for 1 + 2: replicas on machines of their own can replace the primary, so it stops without both.
        can_elect = len(self.layout.shards) == 1 and len({self.layout.machine_of[node] for node in lost}) > 1
        yield Step(*fault, lost, survived='also like Valkey' if is_one_place and not can_elect else 'by a majority')
        if self.random.random() < 0.7:
            yield Step(act.take_over, effect='takeover')
            if fault[-1] in STOPS:
                yield from self.maybe(Step(files.delete, lost, needs='service'), Step(act.forget, lost))

    def restart_nodes(self):
        primaries, replicas = self.scope()
        groups = self.choice(([primaries], [primaries + replicas], [replicas, primaries], [primaries, replicas]))
        way, missing = self.choice(STOPS), self.left_stopped(groups, replicas)
        # The guide's row for 1 + 2: the primary stops before both replicas and starts without them.
        may_stop = not self.other_shards and len(missing) == 2 and groups == [primaries, replicas]
        yield Step(restart, way, groups, missing, may_stop=may_stop)

    def restart_primary(self):
        if self.replicas:
            yield from self.choice(([], *[[Step(stop, self.choice(FAULTS), self.some(self.replicas, 2))]] * 2))
        way = self.choice((KILL, self.choice(STOPS)))
        yield self.choice((*[Step(restart, way, [[self.primary]])] * 2, Step(files.restart_without_data, way, [self.primary])))

    def start_replica_alone(self):
        if self.replicas:
            yield Step(stop, self.choice(STOPS), [*self.replicas, self.primary])
            yield Step(start, self.replicas[:1])

    def hand_over(self):
        if self.replicas:
            yield Step(stop, self.choice((TERMINATE, HAND_OVER)), [self.primary])

    def switch_sites(self):
        replicas = {self.layout.shard_of[node]: node for node in self.all_replicas}
        if replicas:
            yield Step(act.switch_and_kill, list(replicas.values()), [self.primaries[shard] for shard in replicas],
                       survived='always')

    def fail_over(self):
        if self.replicas:
            for node in self.some([node for node in self.all_replicas if node != self.replicas[0]], 1):
                yield from self.maybe(Step(stop, self.choice(FAULTS), [node], survived='always'))
            yield Step(act.fail_over, self.replicas[0], *self.choice(([], ['FORCE'], ['FORCE'], ['TAKEOVER'])))
            yield from self.maybe(self.lose_primary(self.shard))

    def replace_node(self):
        if self.replicas:
            node = self.choice((self.primary, self.replicas[0]))
            yield Step(files.delete, [node], survived='by a majority')
            yield Step(act.take_over)
            yield from self.maybe(Step(act.forget, [node]))

    def replace_shard(self):
        if self.other_shards:
            nodes, slots = self.layout.members(self.shard), self.layout.slots[self.shard]
            yield Step(files.delete, nodes)
            yield self.choice((Step(act.forget, nodes), Step(act.free_slots, slots)))
            yield Step(act.add_primary, self.primary, slots, self.choice(('MEET', 'ADDSLOTS')))

    def remove_replica(self):
        for node in self.replicas[:1]:
            forget, reset = Step(act.forget, [node]), Step(act.reset, node, self.choice(('SOFT', 'HARD')))
            yield from self.choice(([forget], [reset], [forget, reset], [Step(stop, self.choice(CLEAN_STOPS), [node]), forget]))

    def forget_primary(self):
        if self.other_shards:
            yield Step(act.forget_live_primary, self.shard)

    def move_replica(self):
        if self.replicas and self.other_shards:
            target = self.choice(self.other_shards)
            yield Step(act.replicate, self.replicas[0], target)
            yield self.lose_primary(self.shard)

    def move_slot(self):
        if self.other_shards:
            target = self.choice(self.other_shards)
            for node in self.some(self.all_replicas, 1):
                yield from self.maybe(Step(stop, self.choice(CLEAN_STOPS), [node]))
            yield Step(act.move_slot, self.layout.movable_slots[self.shard], target)
            yield self.lose_primary(self.choice((self.shard, target)))

    def reshard(self):
        if self.other_shards:
            yield Step(verbs.reshard, self.shard, self.choice(self.other_shards))
            yield self.choice((Step(verbs.rebalance), Step(verbs.check), self.lose_primary(self.choice(self.layout.shards))))

    def fix(self):
        if self.other_shards:
            source = self.choice(self.other_shards)
            for node in self.replicas[:1]:
                yield from self.maybe(Step(act.fail_over, node))
            yield from self.choice(([Step(verbs.fix_half_move, source, self.shard)],
                                    [Step(verbs.assign_half_moved, source, self.shard), Step(verbs.fix, source)]))

    def remove_and_add(self):
        for node in self.replicas[:1]:
            yield Step(verbs.del_node, node)
            yield Step(verbs.add_node, node)

    def restore(self):
        primaries, replicas = self.primaries, self.all_replicas
        which = self.choice(('data', 'data', 'data', 'data and nodes.conf', 'folder', 'folder'))
        is_cold = self.random.random() < (0.8 if which == 'folder' else 0.2)
        yield Step(*((files.back_up_stopped, [replicas, primaries]) if is_cold else (files.back_up_running,)), effect='backup')
        if self.random.random() < 0.7:
            yield Step(verbs.flush, effect='flush', needs='roles', writes=self.choice((True, False)))
        when = self.choice(('before', 'after')) if which == 'data' else 'after'
        # A final save would overwrite files that were put back before it.
        way = self.choice([way for way in (*STOPS, *CLEAN_STOPS) if when == 'after' or not saves(way, self.layout.options)])
        groups = self.choice(([replicas, primaries], [replicas, primaries], [primaries + replicas], [primaries], [primaries]))
        nodes = primaries if groups == [primaries] else self.choice((primaries, primaries, primaries + replicas))
        yield Step(files.restore, which, self.choice(('old times', 'new times')), nodes, when, way, groups,
                   self.left_stopped(groups, self.replicas[:1]), effect='restore', needs='roles')

    WEIGHTS = {lose_nodes: 2, lose_replicas_in_turn: 1, lose_site: 4, restart_nodes: 5, restart_primary: 4,
               start_replica_alone: 1, hand_over: 1, switch_sites: 1, fail_over: 2, replace_node: 1, replace_shard: 1,
               remove_replica: 1, forget_primary: 1, move_replica: 1, move_slot: 1, reshard: 2, fix: 2, remove_and_add: 1,
               restore: 6}


def first_steps(layout, random):
    create = random.choice((act.create, verbs.create, verbs.create))
    # The verb needs three primaries, and reorders those that share a machine or, in dunlin-cli, a zone.
    places = layout.site_of if layout.has_zones and layout.tool == 'dunlin-cli' else layout.machine_of
    if not 3 <= len(layout.shards) == len({places[shard] for shard in layout.shards}):
        create = act.create
    return Step(create), Step(act.arrange, list(layout.shards))


def draw(layout, random, step_count):
    """Yields (primaries before, steps, primaries afterwards) for each procedure."""
    primaries = list(layout.shards)
    while step_count > 0:
        procedure, = random.choices(list(Procedures.WEIGHTS), Procedures.WEIGHTS.values())
        steps = list(procedure(Procedures(layout, random, primaries)))
        if steps:
            after = [random.choice([primaries[shard], *layout.members(shard)]) for shard in layout.shards]
            yield primaries, steps, after
            primaries = after
            step_count -= len(steps) + 2  # Two steps make the cluster whole again.
