package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raft/raft"
)

// matrix is what is to be measured.
type matrix struct {
	peers    []peer
	rows     []row
	rounds   int
	seconds  float64
	dir, out string
	profiles bool
	ours     string // fields of this library's Config
	gogc     string
	warm     int // bytes of memory, see [warmMemory]
	progress io.Writer
	failed   int // of the cells measured

	stateMiB  int           // of the largest state that is moved; 0: largestStateMiB
	moveLimit time.Duration // 0: defaultMoveLimit
	prepared  preparedStates
}

// cell is one measurement: a row, for one peer, in one round.
type cell struct {
	row   row
	peer  peer
	round int
}

// cellLimit is how long a cell may take, apart from a move.
const cellLimit = 5 * time.Minute

func resultsFile(out string) string { return filepath.Join(out, "results.jsonl") }

// cells returns all cells in the order of measurement. The peers of each row are shuffled, with a fixed seed
// for each round. A peer may suffer from its predecessor, so it must not always follow the same one.
func (m *matrix) cells() []cell {
	var all []cell
	for round := 1; round <= m.rounds; round++ {
		for i, r := range m.rows {
			chance := rand.New(rand.NewPCG(uint64(round), uint64(i)))
			for _, j := range chance.Perm(len(m.peers)) {
				if p := m.peers[j]; p.can(r) {
					all = append(all, cell{r, p, round})
				}
			}
		}
	}
	return all
}

// run measures what is not measured yet.
func (m *matrix) run(ctx context.Context) error {
	if err := configure(new(raft.Config), m.ours); err != nil {
		return err
	}
	if err := m.makeDirs(); err != nil {
		return err
	}
	done, err := readResults(resultsFile(m.out))
	if err != nil {
		return err
	}
	var left []cell
	for _, c := range m.cells() {
		if !done.has(c.row.name(), c.peer.name, c.round) {
			left = append(left, c)
		}
	}
	for _, r := range done {
		switch {
		case m.rounds == 0: // only the report is written
		case r.Settings != m.settings():
			return fmt.Errorf("%s has cells measured with other settings (%s, not %s): name another -out",
				resultsFile(m.out), cmp.Or(r.Settings, defaults), cmp.Or(m.settings(), defaults))
		case len(left) > 0 && r.Seconds != m.seconds:
			return fmt.Errorf("%s has cells of %v s: go on with -seconds %v, or name another -out", resultsFile(m.out), r.Seconds, r.Seconds)
		}
	}
	if m.rounds > 0 && len(left) == 0 {
		fmt.Fprintf(m.progress, "%s has all that: name another -out to measure it again\n", resultsFile(m.out))
	}
	return m.measureAll(ctx, left)
}

// defaults names the settings of cells that were measured without overrides.
const defaults = "the defaults"

// settings returns the flags that make figures differ from those of the defaults, or "".
func (m *matrix) settings() string {
	var all []string
	if m.ours != "" {
		all = append(all, "-ours "+m.ours)
	}
	if m.gogc != "" {
		all = append(all, "-gogc "+m.gogc)
	}
	if m.stateMiB != 0 && m.stateMiB != largestStateMiB {
		all = append(all, fmt.Sprint("-state ", m.stateMiB))
	}
	if m.profiles {
		all = append(all, "-profiles")
	}
	return strings.Join(all, " ")
}

func (m *matrix) measureAll(ctx context.Context, cells []cell) error {
	if m.warm > 0 && len(cells) > 0 {
		fmt.Fprintf(m.progress, "warming %d MiB of memory\n", m.warm>>20)
		if _, err := warmMemory(m.warm); err != nil {
			return err
		}
	}
	defer m.prepared.remove()
	pace := newPace(m.seconds)
	for i, c := range cells {
		fmt.Fprintf(m.progress, "[%d/%d] round %d  %-27s %-15s", i+1, len(cells), c.round, c.row.name(), c.peer.name)
		began := time.Now()
		r := m.measure(ctx, c)
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted; the same command goes on")
		}
		if err := appendResult(resultsFile(m.out), r); err != nil {
			return err
		}
		if r.Error != "" {
			m.failed++
		}
		pace.took(c, time.Since(began))
		fmt.Fprintf(m.progress, " %s  (%v left)\n", r, pace.left(cells[i+1:]))
	}
	return nil
}

// measure measures a cell, in its own directory.
func (m *matrix) measure(ctx context.Context, c cell) result {
	r := result{Row: c.row.name(), Peer: c.peer.name, Round: c.round, Seconds: m.seconds, Settings: m.settings(),
		At: time.Now().UTC().Round(time.Second), Machine: machineName(), Revision: revision()}
	samples, err := m.samples(ctx, c)
	if err != nil {
		r.Error = err.Error()
	}
	r.Samples = samples
	return r
}

func (m *matrix) samples(ctx context.Context, c cell) (samples, error) {
	t := task{Peer: c.peer.name, Row: c.row.scaled(m.stateMiB), Seconds: m.seconds, Ours: m.ours, GOGC: m.gogc}
	if c.row.StateBytes > 0 {
		prepared, err := m.prepared.of(ctx, m.dir, t.Row.StateBytes)
		if err != nil {
			return nil, err
		}
		t.Prepared, t.MoveLimit = prepared, cmp.Or(m.moveLimit, defaultMoveLimit)
	}
	ctx, cancel := context.WithTimeout(ctx, cellLimit+t.MoveLimit)
	defer cancel()
	parent := m.dir
	if c.row.InMemory {
		parent = memoryDir
	}
	dir, err := os.MkdirTemp(parent, "raft-bench-")
	if err != nil {
		return nil, err
	}
	var s samples
	defer func() { cleanUp(ctx, dir, s) }()
	t.Dir = dir
	if m.profiles {
		name := strings.ReplaceAll(fmt.Sprintf("%s-%s-%d", c.row.name(), c.peer.name, c.round), "/", "-")
		if t.Profiles, err = filepath.Abs(filepath.Join(m.out, name)); err != nil {
			return nil, err
		}
	}
	if err := t.prepare(); err != nil {
		return nil, err
	}
	out, err := t.run(ctx)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(out, &s)
	return s, err
}

// makeDirs creates the directories, and warns if the scratch directory is not on a disk.
func (m *matrix) makeDirs() error {
	for _, dir := range []string{m.dir, m.out} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(m.dir, &fs); err != nil {
		return err
	}
	if fs.Type == unix.TMPFS_MAGIC {
		fmt.Fprintf(m.progress, "%s is in memory, where syncs cost nothing: name a -dir on a disk\n", m.dir)
	}
	return nil
}

// memoryDir is a file system in memory.
const memoryDir = "/dev/shm"

func machineName() string {
	return fmt.Sprintf("%d CPUs, %s/%s, %s", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, runtime.Version())
}

// revision returns git's description of the working directory, or "unknown".
func revision() string {
	name, err := exec.Command("git", "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(name))
}

// list prints the names of the rows and peers.
func (m *matrix) list() {
	for _, r := range m.rows {
		fmt.Fprintln(m.progress, "row ", r.name())
	}
	for _, p := range m.peers {
		fmt.Fprintln(m.progress, "peer", p.name)
	}
}

// String formats a result for the progress output.
func (r result) String() string {
	if r.Error != "" {
		return "failed: " + r.Error
	}
	var figures []string
	for _, m := range []struct {
		metric metric
		unit   string
	}{
		{rate, "/s"}, {p50, " µs p50"}, {p99, " µs p99"}, {cpuMicros, " µs CPU"}, {wrote, " ms to write"}, {outage, " ms without service"},
		{longestGap, " ms between writes"}, {applied, " ms to apply"}, {peakMemory, " MiB"}, {peakDisk, " MiB of disk"},
		{failures, " errors"}, {newTerms, " elections"},
		{created, " ms to create"}, {gaveUp, " s were not enough"}, {residentKiB, " KiB a replica"}, {allWrote, " ms after a kill"},
		{moveSeconds, " s to move"}, {neverCaughtUp, " s without catching up"}, {viewsWritten, " snapshots"}, {compactions, " compactions"},
	} {
		if v, ok := median(r.Samples[m.metric]); ok {
			figures = append(figures, fmt.Sprintf("%.0f%s", v, m.unit))
		}
	}
	return strings.Join(figures, ", ")
}

// pace estimates how long cells take: the mean of earlier cells of their row, or else their measuring time
// plus a margin.
type pace struct {
	guess time.Duration
	spent map[string]time.Duration
	count map[string]int
}

func newPace(seconds float64) *pace {
	warmed := seconds + min(seconds, 2)
	return &pace{time.Duration((warmed + 3) * float64(time.Second)), map[string]time.Duration{}, map[string]int{}}
}

func (p *pace) took(c cell, d time.Duration) {
	p.spent[c.row.name()] += d
	p.count[c.row.name()]++
}

func (p *pace) left(cells []cell) time.Duration {
	var sum time.Duration
	for _, c := range cells {
		if n := p.count[c.row.name()]; n > 0 {
			sum += p.spent[c.row.name()] / time.Duration(n)
		} else {
			sum += p.guess
		}
	}
	return sum.Round(time.Second)
}
