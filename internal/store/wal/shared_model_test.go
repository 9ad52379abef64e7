package wal

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// keyModel is the expected log of a key.
type keyModel struct {
	*model
	label []byte
}

func (k keyModel) equal(other keyModel) bool {
	return k.model.equal(other.model) && bytes.Equal(k.label, other.label) && (k.label == nil) == (other.label == nil)
}

// sharedModel is the expected content of a Shared. An unknown key equals one with an empty log.
type sharedModel struct {
	owner string
	keys  map[uint64]keyModel
}

func (w sharedModel) key(key uint64) keyModel {
	if k, ok := w.keys[key]; ok {
		return k
	}
	return keyModel{model: &model{}}
}

// differences returns the keys whose logs differ.
func (w sharedModel) differences(v sharedModel) (keys []uint64) {
	for _, key := range slices.Concat(slices.Collect(maps.Keys(w.keys)), slices.Collect(maps.Keys(v.keys))) {
		if !w.key(key).equal(v.key(key)) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (w sharedModel) equal(v sharedModel) bool { return w.owner == v.owner && w.differences(v) == nil }

// sharedStep is a reopening, a new owner, or an Append. An Append without changes only cleans.
type sharedStep struct {
	changes []Change
	owner   string
	reopen  bool
}

// after returns the model after a step, without the changes that have an Err.
func (w sharedModel) after(s sharedStep) sharedModel {
	v := sharedModel{w.owner, make(map[uint64]keyModel)}
	maps.Copy(v.keys, w.keys)
	if s.owner != "" {
		v.owner = s.owner
	}
	for _, c := range s.changes {
		if c.Err != nil {
			continue
		}
		k := v.key(c.Key)
		if c.Clear {
			k.model = &model{}
		}
		if c.Label != nil {
			k.label = c.Label
		}
		k.model = k.after(step{batch: c.Batch})
		v.keys[c.Key] = k
	}
	return v
}

// apply returns the log to use after the step.
func (s sharedStep) apply(fs vfs.FS, log *Shared) (*Shared, error) {
	switch {
	case s.reopen:
		if err := log.Close(); err != nil {
			return log, err
		}
		reopened, err := OpenShared(fs, "log", log.options)
		if err != nil {
			return log, err
		}
		return reopened, nil
	case s.owner != "":
		return log, log.SetOwner([]byte(s.owner))
	default:
		return log, log.Append(s.changes)
	}
}

// keyReader reads one key.
type keyReader struct {
	log *Shared
	key uint64
}

func (r keyReader) Read(first, last uint64, maxBytes int) ([]Run, error) {
	return r.log.Read(r.key, first, last, maxBytes)
}

func observeKey(log *Shared, key uint64, maxBytes int) (keyModel, error) {
	w, err := observe(keyReader{log, key}, log.Contents(key), maxBytes)
	return keyModel{w, log.Label(key)}, err
}

// observeShared reads all keys, none of which may be damaged.
func observeShared(t testing.TB, log *Shared, at string) sharedModel {
	t.Helper()
	w := sharedModel{string(log.Owner()), make(map[uint64]keyModel)}
	for i, key := range log.Keys() {
		k, err := observeKey(log, key, 50<<(i%12))
		if err == nil {
			err = log.Damage(key)
		}
		if err != nil {
			t.Fatalf("%s: key %d: %v", at, key, err)
		}
		w.keys[key] = k
	}
	return w
}

func requireShared(t testing.TB, log *Shared, want sharedModel, at string) {
	t.Helper()
	got := observeShared(t, log, at)
	for _, key := range got.differences(want) {
		t.Fatalf("%s: key %d has %v and label %q, want %v and %q", at, key, got.key(key), got.key(key).label, want.key(key), want.key(key).label)
	}
	require.Equal(t, want.owner, got.owner, at)
}

// requireSums recomputes the sums that the index keeps up to date.
func requireSums(t testing.TB, log *Shared) {
	t.Helper()
	x := &log.index
	kept := make(map[segmentID]int64)
	var runs, entryBytes, keyBytes int64
	for _, k := range x.order {
		own := int64(0)
		for _, s := range k.spans.all() {
			kept[s.segment] += s.cost()
			own += RunOverhead + int64(s.length)
			runs++
		}
		kept[k.positionsIn] += keyRecordBytes
		if k.label != nil {
			kept[k.labelIn] += fieldCost(k.label)
		}
		if k.state != nil {
			kept[k.stateIn] += fieldCost(k.state)
		}
		require.Equal(t, own, k.entryBytes)
		require.LessOrEqual(t, len(k.spans.slots), 2*len(k.spans.all())+16)
		entryBytes += own
		keyBytes += RunOverhead + int64(len(k.label)+len(k.state))
	}
	require.Equal(t, []int64{runs, entryBytes, keyBytes}, []int64{x.runs, x.entryBytes, x.keyBytes})
	for _, s := range x.segments {
		require.Equal(t, kept[s.id()], s.kept)
		delete(kept, s.id())
	}
	require.Empty(t, kept, "in removed segments")
}

// sharedGenerator makes steps that fit a Shared. Some keys are busy, and others almost idle.
type sharedGenerator struct {
	random *rand.Rand
	model  sharedModel
	keys   []uint64
	logs   []*generator
}

func newSharedGenerator(seed uint64, keys int, segment int64) *sharedGenerator {
	g := &sharedGenerator{random: rand.New(rand.NewPCG(seed, 1))}
	for i := range uint64(keys) {
		g.keys = append(g.keys, i*math.MaxUint64) // 0, and the largest numbers
		g.logs = append(g.logs, newGenerator(seed<<16+i, segment))
	}
	return g
}

func (g *sharedGenerator) next() (s sharedStep) {
	switch k := g.random.IntN(100); {
	case k < 3:
		s.reopen = true
	case k < 5:
		s.owner = fmt.Sprint("owner ", g.random.IntN(1000))
	case k < 12:
	default:
		for i := range g.keys {
			if g.random.IntN(1+i*i) == 0 || len(g.model.keys) == 0 {
				s.changes = append(s.changes, g.change(i))
			}
		}
	}
	g.model = g.model.after(s)
	return s
}

func (g *sharedGenerator) change(i int) Change {
	c, log := Change{Key: g.keys[i]}, g.logs[i]
	log.model = g.model.key(c.Key).model
	k := g.random.IntN(100)
	if k < 10 {
		c.Label = []byte(strings.Repeat("label", g.random.IntN(5)))
	}
	if c.Clear = k < 3 || k > 97; c.Clear {
		log.model, log.term = &model{}, 1
	}
	switch last := log.model.last(); {
	case k < 2: // a tombstone
	case k > 50 && last.Term > 0: // a run that cleaning can merge with the previous one
		c.Runs = []Run{newRun(last.Term, last.Index+1, log.body(), log.body())}
	default:
		c.Batch = log.next().batch
	}
	return c
}

func (g *sharedGenerator) steps(n int) []sharedStep {
	steps := make([]sharedStep, n)
	for i := range steps {
		steps[i] = g.next()
	}
	return steps
}

func openShared(t testing.TB, fs vfs.FS, options Options) *Shared {
	t.Helper()
	log, err := OpenShared(fs, "log", options)
	require.NoError(t, err)
	return log
}

// mustAppend appends changes, none of which may be refused.
func mustAppend(t testing.TB, log *Shared, changes ...Change) {
	t.Helper()
	require.NoError(t, log.Append(changes))
	requireAccepted(t, changes)
}

func requireAccepted(t testing.TB, changes []Change) {
	t.Helper()
	for _, c := range changes {
		if c.Err != nil {
			t.Fatalf("key %d: %v", c.Key, c.Err)
		}
	}
}

// cleanAll cleans until nothing is due, which must happen.
func cleanAll(t testing.TB, log *Shared) {
	t.Helper()
	for steps := 0; log.NeedsCleaning(); steps++ {
		require.Less(t, steps, 100_000, "cleaning does not end")
		require.NoError(t, log.Append(nil))
	}
}

func TestSharedModel(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](3, 200) {
		segment := int64(1<<10) << (seed % 4)
		g := newSharedGenerator(seed, []int{3, 12, 40}[seed%3], segment)
		disk, options := vfs.NewMemory(), inline(segment)
		options.Inline, options.Prewrite = seed%5 != 0, seed%2 == 0
		log := openShared(t, disk, options)
		for i := range 400 {
			s, at := g.next(), fmt.Sprintf("seed %d, step %d", seed, i)
			var err error
			log, err = s.apply(disk, log)
			require.NoError(t, err, at)
			requireAccepted(t, s.changes)
			if i%97 == 0 {
				cleanAll(t, log)
			}
			if s.reopen || i%10 == 0 {
				requireShared(t, log, g.model, at)
				requireSums(t, log)
			}
		}
		require.Greater(t, log.segments[0].number, uint64(3), "segments were cleaned")
		require.True(t, slices.IsSorted(log.Keys()))
		require.NoError(t, log.Scrub(noPause))
		for _, key := range g.keys {
			require.NoError(t, log.Verify(key, noPause))
		}
		requireShared(t, log, g.model, "at the end")
		require.NoError(t, log.Close())
	}
}
