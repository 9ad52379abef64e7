# A local cluster for the commands in docs/operations. In bash, in the root of the repository:
#
#	source examples/practice.sh
#
# It builds raftctl and two examples into a new temporary directory, and goes there.

practice=$(mktemp -d) && go build -o "$practice/bin/" ./cmd/raftctl ./examples/kv_store ./examples/sharded_kv && cd "$practice" || return
PATH=$practice/bin:$PATH

nodes=127.0.0.1:8001/raft,127.0.0.1:8002/raft,127.0.0.1:8003/raft
hosts=127.0.0.1:7111/raft,127.0.0.1:7112/raft,127.0.0.1:7113/raft
export RAFTCTL_ADDR=$nodes

# start NAME... starts members of kv_store (a to d) or hosts of sharded_kv (host1 to host5).
start() {
	local name
	for name; do
		case $name in
		a) start_node a 127.0.0.1:5001 127.0.0.1:8001 ;;
		b) start_node b 127.0.0.1:5002 127.0.0.1:8002 ;;
		c) start_node c 127.0.0.1:5003 127.0.0.1:8003 ;;
		d) start_node d 127.0.0.1:5004 127.0.0.1:8004 ;;
		host1) start_host host1 127.0.0.1:7101 127.0.0.1:7111 ;;
		host2) start_host host2 127.0.0.1:7102 127.0.0.1:7112 ;;
		host3) start_host host3 127.0.0.1:7103 127.0.0.1:7113 ;;
		host4) start_host host4 127.0.0.1:7104 127.0.0.1:7114 ;;
		host5) start_host host5 127.0.0.1:7105 127.0.0.1:7115 ;;
		*) echo "start: $name is none of a to d and host1 to host5" >&2 && return 2 ;;
		esac || return
	done
}

# stop NAME... sends SIGTERM to each, and waits for its end.
stop() {
	local name pid
	for name; do
		pid=$(pid_of "$name") && kill "$pid" 2>/dev/null && wait "$pid" # a member that was removed ends by itself
		rm -f "$practice/$name.pid"
	done
}

# With peers=none, the node gets no Peers, and so waits to be added.
start_node() {
	local join=-join=a=127.0.0.1:5001,b=127.0.0.1:5002,c=127.0.0.1:5003
	[ "${peers:-}" != none ] || join=-join
	launch "$1" "$3" kv_store -id "$1" -raft "$2" -http "$3" -data "$practice/$1.raft" -allow-restore "$join"
}

# With groups=1000, the store has that many groups.
start_host() {
	launch "$1" "$3" sharded_kv -id "$1" -raft "$2" -http "$3" -dir "$practice/$1.raft" -groups "${groups:-64}" \
		-allow-restore -allow-delete -founders host1=127.0.0.1:7101,host2=127.0.0.1:7102,host3=127.0.0.1:7103
}

# launch NAME ADDRESS COMMAND... runs a command in the background, with its output in NAME.log. It waits up to 5 s until that
# listens at the address, or has ended.
launch() {
	if pid_of "$1" >/dev/null; then
		echo "start: $1 is already running" >&2
		return 1
	fi
	"${@:3}" </dev/null >>"$practice/$1.log" 2>&1 &
	echo $! >"$practice/$1.pid"
	for _ in {1..100}; do
		if (: <>"/dev/tcp/${2/://}") 2>/dev/null || ! pid_of "$1" >/dev/null; then
			break
		fi
		sleep 0.05
	done
}

# pid_of NAME fails unless that process is a running job of this shell.
pid_of() { [ -f "$practice/$1.pid" ] && jobs -pr | grep -Fxf "$practice/$1.pid"; }
