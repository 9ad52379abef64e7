package wal

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// fixture is a log at rest, of which tests damage copies.
type fixture struct {
	name   string
	disk   *vfs.Memory
	want   *model
	before *model // without the last batch; nil if that batch is known to be durable
	files  map[string][]byte
	order  []string // names of the segments
}

// fixtureSteps produce all kinds of records. Their bytes contain neither record kinds nor zeros.
func fixtureSteps() []step {
	steps := []step{
		{batch: Batch{State: []byte("term 1, vote ~~~~~~~~~~~~~~~~~~~"), Runs: []Run{newRun(1, 1, "one", "two", "three")}}},
		{batch: Batch{Commit: 2, Runs: []Run{newRun(1, 4, "four"), newRun(2, 5, "five", "six")}}},
		{batch: Batch{State: []byte("term 3"), Runs: []Run{newRun(3, 5, "another five")}}},
		{batch: Batch{Runs: []Run{newRun(3, 6, "six again", "seven")}, Commit: 5}},
		{batch: Batch{Compact: Position{2, 1}}},
		{batch: Batch{State: []byte("term 4")}},
	}
	for i := uint64(8); i < 30; i++ {
		body := fmt.Sprintf("entry %d of a few bytes, which make it fill some of the space", i)
		steps = append(steps, step{batch: Batch{Runs: []Run{newRun(4, i, body)}}})
	}
	steps = append(steps, step{batch: Batch{Compact: Position{12, 4}}})
	return append(steps, step{batch: Batch{Runs: []Run{newRun(5, 28, "the new 28"), newRun(5, 29, "the new 29")}, Commit: 20}})
}

// newFixture makes a log of the first steps.
func newFixture(t testing.TB, name string, steps int, closed bool, random uint64) *fixture {
	return fixtureOf(t, name, fixtureSteps()[:steps], closed, random)
}

// restartSteps restart a log twice and compact it, in batches that also have a state, runs and a commit
// index.
func restartSteps() []step {
	steps := fixtureSteps()[:4]
	steps = append(steps,
		step{batch: Batch{State: []byte("term 4"), Compact: Position{6, 4}, Runs: []Run{newRun(4, 7, "seven behind a snapshot")}, Commit: 7}},
		step{batch: Batch{Compact: Position{31, 4}}})
	for i := uint64(32); i < 41; i++ {
		body := fmt.Sprintf("entry %d of a few bytes, which make it fill some of the space", i)
		steps = append(steps, step{batch: Batch{Runs: []Run{newRun(4, i, body)}}})
	}
	return append(steps,
		step{batch: Batch{State: []byte("term 7"), Compact: Position{35, 4}, Runs: []Run{newRun(7, 40, "the new 40")}, Commit: 37}},
		step{batch: Batch{Runs: []Run{newRun(7, 41, "the new 41")}}})
}

func newRestarted(t testing.TB, closed bool) *fixture {
	return fixtureOf(t, "restarted", restartSteps(), closed, 0)
}

// fixtureOf makes a log. After the last step it is closed, or the machine crashes.
func fixtureOf(t testing.TB, name string, steps []step, closed bool, random uint64) *fixture {
	s := &fixture{name: fmt.Sprintf("%s, closed %v", name, closed), want: &model{}}
	options := inline(1 << 10)
	salt := options.Random
	options.Random = func() uint64 { return salt() + random }
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", options)
	require.NoError(t, err)
	for _, step := range steps {
		log, err = applyStep(disk, log, options, step)
		require.NoError(t, err)
		s.before, s.want = s.want, s.want.after(step)
	}
	if closed {
		require.NoError(t, log.Close())
		s.before = nil
	}
	s.set(disk)
	return s
}

// newInterrupted returns a log that crashed during a rotation, when the second segment existed and the
// first was not sealed. The log was then reopened, and got more batches.
func newInterrupted(t *testing.T, more int, random uint64) *fixture {
	options := inline(1 << 10)
	salt := options.Random
	options.Random = func() uint64 { return salt() + random }
	disk := vfs.NewMemory()
	named := 0
	disk.Inject(func(op vfs.Op) error {
		switch {
		case op.Kind == vfs.OpRename:
			named++
		case op.Kind == vfs.OpWrite && named == 2 && op.Offset > 0: // the seal
			return vfs.ErrCrashed
		}
		return nil
	})
	log, _, err := Open(disk, "log", options)
	require.NoError(t, err)
	steps := fixtureSteps()
	s := &fixture{name: fmt.Sprintf("interrupted rotation and %d more", more), want: &model{}}
	done := 0
	for ; err == nil; done++ {
		if log, err = applyStep(disk, log, options, steps[done]); err == nil {
			s.want = s.want.after(steps[done])
		}
	}
	require.ErrorIs(t, err, vfs.ErrCrashed)
	disk = disk.CrashClone(vfs.CrashLose, 0)
	log, _, err = Open(disk, "log", options)
	require.NoError(t, err)
	for _, step := range steps[done-1 : done-1+more] {
		require.NoError(t, log.Append(step.batch))
		s.before, s.want = s.want, s.want.after(step)
	}
	s.set(disk)
	return s
}

func (s *fixture) set(disk *vfs.Memory) {
	s.disk = disk.CrashClone(vfs.CrashLose, 0)
	for name := range s.disk.Files() {
		if strings.HasSuffix(name, spareSuffix) { // nothing depends on it
			_ = s.disk.Remove(name) // it exists
		}
	}
	s.files = s.disk.Files()
	s.order = segmentsOf(s.files)
}

func fixtures(t *testing.T) []*fixture {
	return []*fixture{
		newFixture(t, "one segment", 4, false, 0), newFixture(t, "one segment", 4, true, 0),
		newFixture(t, "several segments", 30, false, 0), newFixture(t, "several segments", 30, true, 0),
		newInterrupted(t, 0, 0), newInterrupted(t, 4, 0), newRestarted(t, false), newRestarted(t, true),
	}
}

// last is the name of the last segment.
func (s *fixture) last() string { return s.order[len(s.order)-1] }

// checkOpen opens a damaged log. Either Open reports the place of the damage and changes no file, or the
// log is as before. With mayLose the last batch may be missing.
func (s *fixture) checkOpen(t *testing.T, disk *vfs.Memory, mayLose bool, how string, args ...any) error {
	how = s.name + ": " + fmt.Sprintf(how, args...)
	before := disk.Files()
	log, contents, err := Open(disk, "log", inline(1<<10))
	if err != nil {
		checkDamage(t, before, err, how)
		after := disk.Files()
		require.True(t, maps.EqualFunc(before, after, slices.Equal), how)
		return err
	}
	got, err := observe(log, contents, 1<<20)
	require.NoError(t, err, how)
	if mayLose && s.before != nil && got.equal(s.before) {
		return nil
	}
	require.True(t, got.equal(s.want), "%s: found %v, want %v", how, got, s.want)
	return nil
}

// checkDamage checks that an error names a place.
func checkDamage(t *testing.T, files map[string][]byte, err error, how string) {
	var corrupt *CorruptError
	var newer vfs.NewerError
	if errors.As(err, &newer) || errors.Is(err, ErrShared) {
		return
	}
	require.ErrorAs(t, err, &corrupt, how)
	require.Equal(t, "log", path.Dir(corrupt.File), how)
	require.GreaterOrEqual(t, corrupt.Offset, int64(0), how)
	if content, ok := files[corrupt.File]; ok {
		require.LessOrEqual(t, corrupt.Offset, int64(len(content)), how)
	}
}
