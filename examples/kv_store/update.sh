#!/usr/bin/env bash
# Brings the pods of kubernetes.yaml to the template that was applied last, one at a time, in kubectl's current namespace.
# It ends once all are new and ready, and waits as long as that takes. It keeps no state, so you can interrupt and repeat it.
set -eu

# Unlike a deletion, an eviction takes from the disruption budget, as the drain of a node does. So only one of them succeeds.
evict() {
	kubectl create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" -f - >/dev/null \
		<<<'{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'"$1"'"}}'
}

while true; do
	status=$(kubectl get statefulset kv -o jsonpath='{.metadata.namespace},{.spec.replicas},{.metadata.generation},{.status.observedGeneration},{.status.updateRevision}')
	IFS=, read -r namespace replicas generation observed revision <<<"$status"
	if [[ $observed != "$generation" ]]; then
		echo "The controller has not seen the new template yet."
		sleep 2
		continue
	fi
	old=$(kubectl get pods -l "app=kv,controller-revision-hash!=$revision" -o jsonpath='{.items[*].metadata.name}')

	# Ask the members themselves, because a pod on a dead machine still counts as ready for a while.
	unready=
	for ((i = 0; i < replicas; i++)); do
		kubectl exec "kv-$i" -- /bin/raftctl status -addr 127.0.0.1:8001/raft >/dev/null || unready+=" kv-$i"
	done
	echo "Old: ${old:-none}. Not ready:${unready:- none}."
	if [[ -z $old && -z $unready ]]; then
		exit 0
	fi

	for pod in $old; do
		if [[ -z $unready || $unready == " $pod" ]]; then
			evict "$pod" || true # the next round tries again
			break
		fi
	done
	sleep 2
done
