"""Which side has the majority of Dunlin's metadata log. A node reports only its own weight, so the last weights are kept."""
PRIMARY_WEIGHT = 3


class Voters:
    def __init__(self, cluster):
        self.cluster = cluster
        self.weights = {}  # By node id.

    def ask(self, side):
        """CLUSTER INFO and weight of the nodes that have a log."""
        infos = {node.last_id: info for node in self.cluster.side(side)
                 if (info := node.cluster_info())['cluster_log_state'] != 'off'}
        return list(infos.values()), {node_id: int(info['cluster_log_vote_weight']) for node_id, info in infos.items()}

    def lack_majority(self, side):
        infos, weights = self.ask(side)
        if not infos or self.cluster.side(side) == self.cluster.nodes:
            return False
        if weights.items() <= self.weights.items():
            return 2 * sum(weights.values()) <= sum(self.weights.values())
        # The weights changed during the fault, as when a stopping primary hands over.
        return all(info['cluster_log_has_leader'] == '0' for info in infos)

    def have_settled(self):
        """A side with the majority has taken the votes of the missing nodes away. A missing owner of slots may keep its vote."""
        for side in self.cluster.sides():
            infos, weights = self.ask(side)
            led = [info for info in infos if info['cluster_log_has_leader'] == '1']
            if led and not self.lack_majority(side):
                assert len({info['cluster_log_applied_index'] for info in led}) == 1, 'a node lags'
                missing_count = int(led[0]['cluster_log_voters']) - sum(map(bool, weights.values()))
                owners = {node_id for node in self.cluster.side(side) for node_id, row in node.view().items() if row.slots}
                assert missing_count <= len(owners - set(weights)), 'a missing node votes'
                weights['missing'] = max(missing_count, 0) * PRIMARY_WEIGHT
                is_steady, self.weights = weights == self.weights, weights
                assert is_steady, 'the weights are changing'
        return True
