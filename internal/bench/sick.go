package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// The lasting faults of a leader whose process runs on.
const (
	smallMTU     fault = "mtu"       // its link drops packets above 1,400 bytes
	lowBandwidth fault = "bandwidth" // it sends at 1 Mbit/s, a sixth of what the load needs
	deaf         fault = "deaf"      // it receives nothing
	slowDisk     fault = "disk"      // each sync takes 2 s
	slowApply    fault = "apply"     // each command takes 100 ms to apply
)

// illnesses has the command that makes each fault, in the namespace of the cell. PORT is the leader's port of the
// bridge, and PID its process. A command that begins with "self" goes to the leader's process instead.
var illnesses = map[fault]string{
	smallMTU:     "ip link set PORT mtu 1400",
	lowBandwidth: "self tc qdisc add dev eth0 root tbf rate 1mbit burst 10k latency 100ms",
	deaf:         "tc qdisc add dev PORT root pfifo limit 0",
	slowDisk:     "strace -f -qq -o /dev/null -p PID -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=2s",
	slowApply:    "self " + string(slowApply),
}

const (
	sickInterval = 5 * time.Millisecond   // between two commands, whether or not the last has ended
	promptTime   = 250 * time.Millisecond // a command that takes longer is no service
	shortestGap  = 100 * time.Millisecond // between two prompt ones that counts as an outage
	steadyTime   = 3 * time.Second        // of service without a gap, after which the watch ends
)

// sickLeader measures for how long three processes, each in its own network namespace, serve no caller after their
// leader has fallen ill. Each library has its default timeouts: 0.5 s for elections in this one, and 1 s in the others.
// An outage as long as the row's Duration means that service had not returned.
//
// It needs user namespaces, ip, tc and strace, and no root.
func (t task) sickLeader(ctx context.Context, s samples) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	output := make(chan nodeLine, 4096)
	processes, err := t.startInNamespaces(ctx, output)
	defer func() {
		cancel()
		for _, p := range processes {
			_ = p.Wait()
		}
	}()
	if err != nil {
		return err
	}
	var leader nodeLine
	for range time.Second / sickInterval {
		if leader, err = awaitLine(ctx, output, lineWrote, -1); err != nil {
			return err
		}
	}
	began, failed := time.Now(), make(chan error, 1)
	go func() { failed <- inflict(ctx, illnesses[t.Row.Fault], leader.node, processes[leader.node]) }()
	without, err := outageAfter(began, t.Row.duration(), output, failed)
	s.add(outage, without.Seconds())
	return err
}

// inflict may last as long as the fault.
func inflict(ctx context.Context, command string, node int, p *process) error {
	if own, isOwn := strings.CutPrefix(command, "self "); isOwn {
		_, err := fmt.Fprintln(p.input, own)
		return err
	}
	return runLines(ctx, strings.NewReplacer("PORT", portOf(node), "PID", strconv.Itoa(p.Process.Pid)).Replace(command))
}

// outageAfter adds up the gaps in the service, until that has settled or the watch is over.
func outageAfter(began time.Time, watch time.Duration, output <-chan nodeLine, failed <-chan error) (total time.Duration, err error) {
	served, calmSince, end := began, began, time.After(time.Until(began.Add(watch)))
	for served.Sub(calmSince) < steadyTime {
		select {
		case err := <-failed:
			if err != nil {
				return 0, err
			}
		case line := <-output:
			if line.what == lineEnded {
				return 0, fmt.Errorf("the process of node %d has ended", line.node)
			}
			if gap := line.at.Sub(served); gap >= shortestGap {
				total, calmSince = total+gap, line.at
			}
			served = line.at
		case <-end:
			return total + max(0, began.Add(watch).Sub(served)), nil
		}
	}
	return total, nil
}

func portOf(node int) string    { return fmt.Sprintf("port%d", node) }
func addressOf(node int) string { return fmt.Sprintf("192.0.2.%d", node+1) }

// startInNamespaces starts the nodes, and connects them by a bridge. The cell has a network namespace of its own, so
// nothing outside it is touched.
func (t task) startInNamespaces(ctx context.Context, output chan<- nodeLine) (processes []*process, err error) {
	t.Addresses = nil
	for i := range t.Row.members() {
		t.Addresses = append(t.Addresses, addressOf(i)+":7000")
	}
	err = runLines(ctx, "ip link add hub type bridge", "ip link set hub up")
	for i := 0; i < t.Row.members() && err == nil; i++ {
		var p *process
		if p, err = t.start(ctx, patientNode, i, output); err != nil {
			break
		}
		processes = append(processes, p)
		err = runLines(ctx, fmt.Sprintf("ip link add %s type veth peer name eth0 netns %d", portOf(i), p.Process.Pid), "ip link set "+portOf(i)+" master hub up")
		if err == nil {
			_, err = fmt.Fprintln(p.input)
		}
	}
	return processes, err
}

// isolate gives a process a network namespace. The outermost one also gets a user namespace, so that it needs no root.
func isolate(attributes *syscall.SysProcAttr, isOutermost bool) {
	attributes.Cloneflags = syscall.CLONE_NEWNET
	if isOutermost {
		attributes.Cloneflags |= syscall.CLONE_NEWUSER
		attributes.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attributes.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
}

// runLines runs programs, one after the other.
func runLines(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		words := strings.Fields(line)
		if out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", line, err, out)
		}
	}
	return nil
}

// runPatient is the body of a node's process. Its first line of input says that it has its device, and the next is its illness.
func (t task) runPatient(ctx context.Context, in io.Reader, out io.Writer) error {
	lines := bufio.NewScanner(in)
	lines.Scan()
	err := runLines(ctx, "ip address add "+addressOf(t.Node)+"/24 dev eth0", "ip link set lo up",
		"ip link set eth0 gso_max_segs 1 up") // otherwise large packets pass any MTU
	if err != nil {
		return err
	}
	n, err := t.openNode(t.Node)
	if err != nil {
		return err
	}
	go t.offerCommands(ctx, n, out)
	for lines.Scan() && err == nil {
		if fault(lines.Text()) == slowApply {
			applyDelay.Store(int64(100 * time.Millisecond))
		} else {
			err = runLines(ctx, lines.Text())
		}
	}
	return err
}

// offerCommands proposes at a steady rate while the node leads, and prints a line for each prompt success.
func (t task) offerCommands(ctx context.Context, n node, out io.Writer) {
	command, waiting := make([]byte, t.Row.Bytes), make(chan struct{}, 4096)
	for range time.Tick(sickInterval) {
		if !n.Leads() {
			continue
		}
		waiting <- struct{}{}
		go func() {
			defer func() { <-waiting }()
			began := time.Now()
			ctx, cancel := context.WithTimeout(ctx, promptTime)
			defer cancel()
			if n.Propose(ctx, command) == nil && time.Since(began) <= promptTime {
				fmt.Fprintln(out, lineWrote)
			}
		}()
	}
}
