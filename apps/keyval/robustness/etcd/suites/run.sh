#!/bin/sh
# run.sh SERVER runs both suites against keyval or etcd, the Kubernetes suite also with three members.
server=$(realpath -e "${1:?must be the path of keyval or etcd}") && cd "$(dirname "$0")" || exit
said=$(mktemp)
trap 'rm "$said"' EXIT
{
	for members in 1 3; do
		echo "k8s, members: $members"
		ETCD_MEMBERS=$members k8s/run.sh "$server"
	done
	echo "e2e:"
	e2e/run.sh "$server"
} 2>&1 | tee "$said"
awk '/^[0-9]+ of [0-9]+ tests passed$/ { passed += $1; all += $3; suites++ }
	END { print passed+0, "of", all+0, "tests passed"; exit suites < 3 || passed < all }' "$said"
