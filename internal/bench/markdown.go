package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// table is one table of the report.
type table struct {
	title string
	head  string // the heading of the first column
	lines []line
}

// line is one line of a table: a metric of a row, for every peer.
type line struct {
	row    row
	metric metric
	label  string
	digits int // after the decimal point
}

var (
	commandRates = table{"Commands per second", "commands", linesOf(rate, 0, propose)}
	readRates    = table{"Reads per second", "reads", linesOf(rate, 0, leaderRead, followerRead, leaseRead)}
	groupRates   = table{"Many groups: commands per second", "three hosts", linesOf(rate, 0, manyGroups)}
	groupCosts   = table{"Many groups: latency, and CPU time of all hosts per command, µs", "three hosts", slices.Concat(
		linesNamed(p50, 0, manyGroups, "%s: median"),
		linesNamed(p99, 0, manyGroups, "%s: 99th percentile"),
		linesNamed(cpuMicros, 1, manyGroups, "%s: CPU"),
	)}
	outages    = table{"Time without service after the leader has fallen ill, ms", "the leader", linesNamed(outage, 0, sick, "%s")}
	sleepCosts = table{"Sleeping groups", "three hosts", slices.Concat(
		linesNamed(idleCPU, 2, sleeping, "%s: CPU of an idle host, % of a core"),
		linesNamed(residentKiB, 1, sleeping, "%s: resident memory per replica, KiB"),
		linesNamed(liveKiB, 1, sleeping, "%s: live heap and stacks per replica, KiB"),
		linesNamed(peakKiB, 1, sleeping, "%s: peak resident memory per replica, KiB"),
		linesNamed(descriptors, 0, sleeping, "%s: descriptors that they add to a host"),
		linesNamed(created, 0, sleeping, "%s: create them and write to each, ms"),
		linesNamed(allWrote, 0, sleeping, "%s: write to each after a host is killed, ms"),
		linesNamed(asleepWrite, 0, sleeping, "%s: write to a sleeping group, µs"),
		linesNamed(awakeWrite, 0, sleeping, "%s: the next write to it, µs"),
		linesNamed(wakeFactor, 2, sleeping, "%s: the first write divided by the next"),
	)}
)

// tables lists the report's tables: rates and times first, then the figures that explain them.
var tables = []table{
	commandRates,
	readRates,
	groupRates,
	callRates,
	{"Calls with a deadline each: details", "callers", slices.Concat(
		linesNamed(rate, 0, calls, "%s: commands per second"),
		linesNamed(p50, 0, calls, "%s: median latency, µs"),
		linesNamed(p99, 0, calls, "%s: 99th percentile of the latency, µs"),
		linesNamed(cpuMicros, 1, calls, "%s: CPU per command, µs"),
		linesNamed(peakMemory, 0, calls, "%s: peak memory, MiB"),
	)},
	{"Elections, a restart, a dead follower", "", slices.Concat(
		linesNamed(wrote, 0, election, "ms until a leader that is %s is replaced by one that has committed a command"),
		linesNamed(applied, 0, restart, "ms from the start of three nodes until 1,000,000 commands of 128 B are applied again"),
		linesNamed(rate, 0, lag, "commands of 1 KiB per second, 256 callers, with one follower dead"),
	)},
	{"Commands: median latency, µs", "commands", linesOf(p50, 0, propose)},
	{"Commands: 99th percentile of the latency, µs", "commands", linesOf(p99, 0, propose)},
	{"Commands: CPU time of the process per command, µs", "commands", linesOf(cpuMicros, 1, propose)},
	{"Commands: allocations of the process per command", "commands", linesOf(allocations, 1, propose)},
	{"Commands: disk flushes per command, by any process", "commands", linesOf(flushes, 4, propose)},
	{"Commands: peak memory of the process, MiB", "commands", linesOf(peakMemory, 0, propose)},
	{"Reads: median latency, µs", "reads", linesOf(p50, 1, leaderRead, followerRead, leaseRead)},
	{"Reads: 99th percentile of the latency, µs", "reads", linesOf(p99, 1, leaderRead, followerRead, leaseRead)},
	{"Reads: CPU time of the process per read, µs", "reads", linesOf(cpuMicros, 1, leaderRead, followerRead, leaseRead)},
	groupCosts,
	sleepCosts,
	outages,
	moveCosts,
	{"Many groups: details", "three hosts", slices.Concat(
		linesNamed(allocations, 1, manyGroups, "%s: allocations per command"),
		linesNamed(flushes, 4, manyGroups, "%s: disk flushes per command"),
		linesNamed(peakMemory, 0, manyGroups, "%s: peak memory of all hosts, MiB"),
	)},
	{"A caller of small commands beside 16 callers of large ones", "", slices.Concat(
		linesNamed(rate, 0, beside, "128 B, 1 caller: commands per second"),
		linesNamed(p50, 0, beside, "128 B, 1 caller: median latency, µs"),
		linesNamed(p99, 0, beside, "128 B, 1 caller: 99th percentile of the latency, µs"),
		linesNamed(largeRate, 0, beside, "64 KiB, 16 callers: commands per second"),
	)},
	{"Elections, a restart, a dead follower: details", "", slices.Concat(
		linesNamed(elected, 0, election, "ms until a leader that is %s is replaced"),
		linesNamed(peakMemory, 0, restart, "restart: peak memory, MiB"),
		linesNamed(cpuMicros, 1, restart, "restart: CPU for each command, µs"),
		linesNamed(healthyRate, 0, lag, "before one follower died: commands per second"),
		linesNamed(healthyP99, 0, lag, "before one follower died: 99th percentile of the latency, µs"),
		linesNamed(p99, 0, lag, "one follower dead: 99th percentile of the latency, µs"),
		linesNamed(idleMemory, 0, lag, "memory before the first command, MiB"),
		linesNamed(healthyPeak, 0, lag, "before one follower died: peak memory, MiB"),
		linesNamed(peakMemory, 0, lag, "one follower dead: peak memory, MiB"),
	)},
}

// linesOf returns a line for each row of the given kinds, with the row's label.
func linesOf(m metric, digits int, kinds ...kind) []line {
	var lines []line
	for _, r := range rows {
		if slices.Contains(kinds, r.Kind) {
			lines = append(lines, line{r, m, r.label(), digits})
		}
	}
	return lines
}

// linesNamed returns a line for each row of one kind, with the given label. %s stands for the row's label.
func linesNamed(m metric, digits int, k kind, label string) []line {
	lines := linesOf(m, digits, k)
	for i := range lines {
		lines[i].label = strings.ReplaceAll(label, "%s", lines[i].label)
	}
	return lines
}

// write writes the lines that have measurements, or nothing if there are none.
func (t table) write(w io.Writer, rs results) {
	measured := slices.DeleteFunc(slices.Clone(t.lines), func(l line) bool { return len(rs.measured(l.row.name(), l.metric, peers)) == 0 })
	if len(measured) == 0 {
		return
	}
	columns := slices.DeleteFunc(slices.Clone(peers), func(p peer) bool {
		return !slices.ContainsFunc(measured, func(l line) bool { return len(rs.values(l.row.name(), p.name, l.metric)) > 0 })
	})
	head := []string{t.head}
	for _, p := range columns {
		head = append(head, p.title)
	}
	head = append(head, "ours / best")
	for _, p := range baselinesAmong(columns) {
		head = append(head, "ours / "+p.title)
	}
	writeHead(w, t.title, head)
	for _, l := range measured {
		l.write(w, rs, columns)
	}
}

func writeHead(w io.Writer, title string, head []string) {
	fmt.Fprintf(w, "\n### %s\n\n| %s |\n|---|%s\n", title, strings.Join(head, " | "), strings.Repeat("---:|", len(head)-1))
}

func baselinesAmong(columns []peer) []peer {
	return slices.DeleteFunc(slices.Clone(columns), func(p peer) bool { return !slices.Contains(baselines, p.name) })
}

// write writes a line. The best library is bold, and a baseline never is.
func (l line) write(w io.Writer, rs results, columns []peer) {
	cells := []string{l.label}
	best, _ := rs.best(l.row.name(), l.metric, libraries())
	for _, p := range columns {
		text := ""
		if v, ok := rs.median(l.row.name(), p.name, l.metric); ok {
			text = grouped(v, l.digits)
		}
		if p.name == best {
			text = "**" + text + "**"
		}
		cells = append(cells, text)
	}
	toBest, compared := rs.timesBest(l.row.name(), l.metric)
	cells = append(cells, times(toBest, compared))
	for _, p := range baselinesAmong(columns) {
		cells = append(cells, times(rs.timesBaseline(l.row.name(), p.name, l.metric)))
	}
	fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | "))
}

// label returns the row's name in a table.
func (r row) label() string {
	switch r.Kind {
	case propose:
		where := ""
		if r.InMemory {
			where = ", log in memory"
		}
		return fmt.Sprintf("%s, %s%s", size(r.Bytes, " "), r.clients("caller"), where)
	case clusterSize:
		return fmt.Sprintf("%d members, %s, %s", r.members(), size(r.Bytes, " "), r.clients("caller"))
	case manyGroups, sleeping:
		return counted(r.Groups, "group")
	case roundTrip:
		return fmt.Sprintf("%v ms, %s, %s", millis(r.RoundTrip), size(r.Bytes, " "), r.clients("caller"))
	case sick:
		return r.illness().label
	case move:
		return string(r.Move)
	case features:
		return r.clients("caller") + ", " + featureLabels[r.Feature]
	case witnessSize:
		return map[bool]string{false: "a member before the state is loaded", true: "added to a cluster that has the state"}[r.AddedLate]
	case calls:
		return r.callLabel()
	case election:
		return r.end()
	case rolling:
		return "longest time between two acknowledged writes while the leader is stopped and started again"
	case failover:
		return "from killing the leader until the next one has committed and applied a command"
	case leaderRead:
		return r.clients("reader") + " on the leader"
	case followerRead:
		return r.clients("reader") + " on a follower"
	case leaseRead:
		return r.clients("reader") + " on the leader, by its clock"
	}
	return string(r.Kind)
}

// clients describes the load, such as "16 callers".
func (r row) clients(one string) string {
	if r.Window > 0 {
		return fmt.Sprintf("%d outstanding", r.Window)
	}
	return counted(r.Callers, one)
}

// counted writes a number with a noun, in the plural if needed.
func counted(n int, one string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %ss", n, one)
}

// times writes a ratio with its spread.
func times(r ratio, ok bool) string {
	switch {
	case !ok:
		return ""
	case r.least < r.most:
		return fmt.Sprintf("%.2f (%.2f to %.2f)", r.median, r.least, r.most)
	default:
		return fmt.Sprintf("%.2f", r.median)
	}
}

// grouped writes a number with a comma between thousands.
func grouped(v float64, digits int) string {
	whole, fraction, _ := strings.Cut(fmt.Sprintf("%.*f", digits, v), ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if fraction != "" {
		whole += "." + fraction
	}
	return whole
}
