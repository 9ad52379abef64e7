package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"

	proto "github.com/raft/raft/internal/proto"
)

// CheckStorage saves, reads, replaces and compacts entries, and lists what the storage does wrong.
func CheckStorage(open func() (Storage, error)) error {
	c := &storageCheck{open: open, lastStep: "nothing"}
	for _, part := range []func(){
		c.checkEmpty, c.checkSaving, c.checkReplacing, c.checkRefusing, c.checkSizes,
		c.checkConcurrentReads, c.checkCompacting, c.checkReplacingTheLog, c.checkRefusingToCompact,
	} {
		part()
		if c.ended {
			break
		}
	}
	c.close()
	return errors.Join(c.problems...)
}

// storageCheck is a storage and its expected contents.
type storageCheck struct {
	open     func() (Storage, error)
	storage  Storage
	lastStep string // the last step

	state   proto.StorageState // without Last and Terms
	entries []proto.LogEntry   // all of them, from 1 on; compacted ones are not compared

	mu       sync.Mutex
	problems []error
	ended    bool // the checks cannot continue
}

func (c *storageCheck) problem(format string, args ...any) { c.record(false, format, args...) }

// fatal records a problem after which the checks cannot continue.
func (c *storageCheck) fatal(format string, args ...any) { c.record(true, format, args...) }

func (c *storageCheck) record(last bool, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	const enough = 20 // further ones most likely follow from these
	if len(c.problems) < enough {
		c.problems = append(c.problems, fmt.Errorf("after %s: "+format, append([]any{c.lastStep}, args...)...))
	}
	c.ended = c.ended || last || len(c.problems) == enough
}

func (c *storageCheck) last() proto.Index { return proto.Index(len(c.entries)) }

// The groups of checks.

// checkEmpty checks a storage to which nothing was saved.
func (c *storageCheck) checkEmpty() {
	c.reopen()
	c.step("opening it twice", func() error { return nil })
}

// checkSaving saves each part of a batch, alone and with the others.
func (c *storageCheck) checkSaving() {
	configuration := proto.Configuration{Members: []proto.Member{{ID: "a", Address: "a.example:1", Role: proto.Voter},
		{ID: "b", Address: "b.example:1", Role: proto.Voter}}}.Encode()
	state := proto.HardState{
		ID: "a", Term: 1, Incarnation: math.MaxUint64, Fingerprint: [16]byte{1, 15: 16},
		Configurations: []proto.ConfigurationEntry{{Index: 1, Data: configuration}},
	}
	c.save("a first batch", proto.SaveBatch{
		HardState: &state, Commit: 1,
		Entries: proto.MakeEntries(proto.LogEntry{Term: 1, Index: 1, Kind: proto.EntryConfiguration, Data: configuration}),
	})
	state.Term, state.VotedFor = 4, "b"
	c.save("a term and a vote", proto.SaveBatch{HardState: &state})
	state.Contacts, state.Joined = []proto.Contact{{ID: "b", Incarnation: 7}, {ID: "c", Incarnation: math.MaxUint64}}, true
	c.save("contacts and entries", proto.SaveBatch{HardState: &state, Entries: c.encoded(2, 2, 0, 1, 300), Commit: 2})
	c.save("entries of two terms", proto.SaveBatch{Entries: proto.MakeEntries(append(c.logEntries(5, 3, 10), c.logEntries(6, 4, 0)...)...)})
	c.save("a commit index", proto.SaveBatch{Commit: 4})
	c.save("a commit index that is lower than before", proto.SaveBatch{Commit: 3})
	c.save("a commit index beyond the last entry", proto.SaveBatch{Commit: 99})
	c.save("entries after a commit index beyond the last entry", proto.SaveBatch{Entries: c.encoded(7, 4, 5, 5)})
	c.save("nothing at all", proto.SaveBatch{})
	state = proto.HardState{ID: "a", Term: 5, Incarnation: 9, Configurations: []proto.ConfigurationEntry{{Index: 3, Data: []byte{0}}}}
	c.save("a hard state with less in it than before", proto.SaveBatch{HardState: &state})
}

// checkReplacing replaces entries.
func (c *storageCheck) checkReplacing() {
	last := c.last()
	state := c.state.HardState
	state.Term = 9
	c.save("five entries", proto.SaveBatch{HardState: &state, Entries: c.encoded(last+1, 5, 1, 2, 3, 4, 5)})
	c.save("an entry in place of the last one", proto.SaveBatch{Entries: c.encoded(last+5, 6, 20)})
	c.save("an entry in place of four", proto.SaveBatch{Entries: c.encoded(last+2, 7, 0)})
	state.VotedFor = "c"
	c.save("all parts of a batch, with two entries in place of one",
		proto.SaveBatch{HardState: &state, Commit: last + 3, Entries: c.encoded(last+2, 8, 3, 3)})
	c.save("an entry after replaced ones", proto.SaveBatch{Entries: c.encoded(last+4, 9, 70)})
}

// checkRefusing tries batches and ranges that do not fit the log.
func (c *storageCheck) checkRefusing() {
	last := c.last()
	state := proto.HardState{ID: "a", Term: 99, Incarnation: 9}
	c.refuse(fmt.Sprintf("entry %d after entry %d", last+2, last), proto.SaveBatch{HardState: &state, Commit: last, Entries: c.encoded(last+2, 9, 1)})
	if c.ended {
		return
	}
	for _, r := range []struct{ first, last proto.Index }{{0, 0}, {0, 1}, {3, 2}, {last + 1, last + 1},
		{1, last + 1}, {last, math.MaxUint64}, {last + 2, last + 1}} {
		entries, err := c.storage.Entries(r.first, r.last, 1<<20)
		if err == nil || errors.Is(err, proto.ErrCompacted) {
			c.problem("Entries(%d, %d) of a log from 1 to %d: want an error other than ErrCompacted, got %d entries and the error %v",
				r.first, r.last, last, entries.Len(), err)
		}
	}
}

// checkSizes saves large entries and many of them, and reads various ranges with various bounds.
func (c *storageCheck) checkSizes() {
	c.save("an entry of more than 1 MiB", proto.SaveBatch{Entries: c.encoded(c.last()+1, 9, 1<<20+1)})
	c.save("entries about as large as 64 KiB", proto.SaveBatch{Entries: c.encoded(c.last()+1, 9, 1<<16-1, 1<<16, 1<<16+1)})
	c.save("2000 small entries", proto.SaveBatch{Entries: c.encoded(c.last()+1, 9, make([]int, 2000)...), Commit: c.last()})
	for _, maxBytes := range []int{0, 1, 4, 100, 1 << 12, 1 << 20, math.MaxInt} {
		for first := proto.Index(1); first <= 24; first++ {
			for _, last := range []proto.Index{first, first + 1, first + 7, c.last() / first} {
				last = max(first, last)
				if _, err := compareEntries(c.storage, c.entries, first, last, maxBytes); err != nil {
					c.problem("%w", err)
				}
			}
		}
	}
}

// checkConcurrentReads reads while entries are saved and replaced.
func (c *storageCheck) checkConcurrentReads() {
	fixed := c.last()
	c.step("Save while Entries runs", func() (err error) {
		c.readDuring(0, fixed, func() {
			for i := 0; i < 60 && err == nil; i++ {
				first := c.last() + 1
				if i%3 == 2 {
					first -= 2 // above fixed
				}
				batch := proto.SaveBatch{Entries: c.encoded(first, 9, 100, 1000, 3000)}
				err = c.storage.Save(batch)
				c.expect(batch)
			}
		})
		return err
	})
}

// checkCompacting compacts the log, in part and as a whole.
func (c *storageCheck) checkCompacting() {
	state := proto.HardState{ID: "a", Term: 9, Incarnation: 9}
	c.save("a commit index", proto.SaveBatch{Commit: c.last() - 15})
	c.compact(1)
	c.compact(5)
	c.compact(5)
	c.compact(2)
	c.save("entries and a Compacted of before",
		proto.SaveBatch{HardState: &state, Compacted: proto.EntryID{Index: 3, Term: 99}, Entries: c.encoded(c.last()+1, 9, 8)})
	c.save("an entry in place of the last one of a compacted log", proto.SaveBatch{Entries: c.encoded(c.last(), 9, 9)})
	for upTo := c.state.Compacted.Index + 400; upTo < 2000 && !c.ended; upTo += 400 {
		c.saveWhileReading(fmt.Sprintf("Compacted %d", upTo), proto.SaveBatch{Compacted: c.id(upTo)})
	}
	state.VotedFor = "c"
	c.save("all parts of a batch, with entries after the last one",
		proto.SaveBatch{HardState: &state, Compacted: c.id(c.state.Commit - 1), Entries: c.encoded(c.last()+1, 9, 1, 2), Commit: c.state.Commit + 1})
	c.save("a Compacted beyond the commit index", proto.SaveBatch{Compacted: c.id(c.state.Commit + 2)})
	c.save("a Compacted with entries in place of others", proto.SaveBatch{Compacted: c.id(c.state.Commit + 1), Entries: c.encoded(c.last()-1, 9, 3, 4, 5)})
	c.save("a Compacted with entries in place of all the others",
		proto.SaveBatch{Compacted: c.id(c.state.Commit + 1), Entries: c.encoded(c.state.Commit+2, 9, 6, 7)})
	c.compact(c.last())
	c.save("a vote to a log of nothing but what is compacted",
		proto.SaveBatch{HardState: &proto.HardState{ID: "a", Term: 10, VotedFor: "a", Incarnation: 9}})
	c.save("entries after the compacted ones", proto.SaveBatch{Entries: c.encoded(c.last()+1, 10, 1, 2, 3)})
	c.save("entries after the last one, which is compacted",
		proto.SaveBatch{Compacted: c.id(c.last()), Entries: c.encoded(c.last()+1, 10, 4, 5, 6), Commit: c.last() + 2})
}

// checkReplacingTheLog replaces the log by snapshots.
func (c *storageCheck) checkReplacingTheLog() {
	state := proto.HardState{ID: "a", Term: 20, Incarnation: 9}
	c.save("a Compacted after the last entry", proto.SaveBatch{HardState: &state, Compacted: proto.EntryID{Index: c.last() + 10, Term: 11}})
	c.save("entries after a snapshot", proto.SaveBatch{Entries: c.encoded(c.last()+1, 11, 1, 2, 3, 4, 5)})
	c.save("a Compacted of another term", proto.SaveBatch{Compacted: proto.EntryID{Index: c.last() - 2, Term: 12}, Commit: c.last()})
	c.save("entries after a snapshot in place of others", proto.SaveBatch{Entries: c.encoded(c.last()+1, 12, 1, 2, 3, 4, 5)})
	c.save("a Compacted of another term for the last entry", proto.SaveBatch{Compacted: proto.EntryID{Index: c.last(), Term: 13}})
	c.save("many entries after a snapshot", proto.SaveBatch{Entries: c.encoded(c.last()+1, 13, make([]int, 200)...), Commit: c.last() + 100})
	state.VotedFor = "b"
	c.save("all parts of a batch, with a Compacted of another term", proto.SaveBatch{HardState: &state,
		Compacted: proto.EntryID{Index: c.last() - 50, Term: 14}, Entries: c.encoded(c.last()-49, 14, 1, 2, 3), Commit: c.last() - 48})
	state.VotedFor = "c"
	c.save("all parts of a batch, with a Compacted after the last entry", proto.SaveBatch{HardState: &state,
		Compacted: proto.EntryID{Index: c.last() + 100, Term: 15}, Entries: c.encoded(c.last()+101, 15, 1, 2, 3), Commit: c.last() + 1000})
	c.save("an entry after that", proto.SaveBatch{Entries: c.encoded(c.last()+1, 15, 9)})
	c.save("a thousand entries", proto.SaveBatch{Entries: c.encoded(c.last()+1, 15, make([]int, 1000)...)})
	c.saveWhileReading("a Compacted after the last entry", proto.SaveBatch{Compacted: proto.EntryID{Index: c.last() + 1, Term: 16}})
	c.save("entries of two terms after that", proto.SaveBatch{Entries: proto.MakeEntries(append(c.logEntries(c.last()+1, 16, 1, 2, 3),
		c.logEntries(c.last()+4, 17, 4)...)...), Commit: c.last() + 2})
}

// checkRefusingToCompact tries batches whose Compacted does not fit the log or the entries.
func (c *storageCheck) checkRefusingToCompact() {
	state := proto.HardState{ID: "a", Term: 99, Incarnation: 9}
	last, commit := c.last(), c.state.Commit
	c.refuse("a Compacted of another term for a committed entry", proto.SaveBatch{HardState: &state, Compacted: proto.EntryID{Index: commit, Term: 18}})
	c.refuse("an entry that is compacted in the same batch",
		proto.SaveBatch{HardState: &state, Compacted: c.id(last - 1), Entries: c.encoded(last-1, 18, 1)})
	c.refuse("a Compacted of another term with entries that go on after the last one",
		proto.SaveBatch{HardState: &state, Compacted: proto.EntryID{Index: last - 1, Term: 18}, Entries: c.encoded(last+1, 18, 1)})
	c.refuse("a Compacted after the last entry with entries that do not go on there",
		proto.SaveBatch{HardState: &state, Compacted: proto.EntryID{Index: last + 5, Term: 18}, Entries: c.encoded(last+1, 18, 1)})
}

// The steps that the checks consist of.

// logEntries returns entries of the given sizes.
func (c *storageCheck) logEntries(first proto.Index, term proto.Term, sizes ...int) []proto.LogEntry {
	var list []proto.LogEntry
	for i, size := range sizes {
		data := bytes.Repeat([]byte{byte(term), byte(first) + byte(i), 0xff, 0}, size/4+1)[:size]
		kind := proto.EntryCommand
		if size == 0 {
			kind = proto.EntryNoop
		}
		list = append(list, proto.LogEntry{Term: term, Index: first + proto.Index(i), Kind: kind, Data: data})
	}
	return list
}

func (c *storageCheck) encoded(first proto.Index, term proto.Term, sizes ...int) proto.Entries {
	return proto.MakeEntries(c.logEntries(first, term, sizes...)...)
}

// save saves a batch and checks the result.
func (c *storageCheck) save(what string, batch proto.SaveBatch) {
	c.step("Save of "+what, func() error {
		err := c.storage.Save(batch)
		c.expect(batch)
		return err
	})
}

// expect applies a batch to the expected contents.
func (c *storageCheck) expect(batch proto.SaveBatch) {
	if batch.HardState != nil {
		c.state.HardState = proto.CloneHardState(*batch.HardState)
	}
	if to := batch.Compacted; to.Index > c.state.Compacted.Index {
		if to.Index > c.last() || c.id(to.Index) != to {
			c.entries = make([]proto.LogEntry, to.Index)
		}
		c.state.Compacted = to
		c.state.Commit = max(c.state.Commit, to.Index)
	}
	if first := batch.Entries.First(); first > 0 {
		c.entries = slices.Clip(c.entries[:first-1]) // readers share the entries from first on
		c.entries = slices.AppendSeq(c.entries, batch.Entries.All())
	}
	c.state.Commit = max(c.state.Commit, min(batch.Commit, c.last()))
}

// saveWhileReading saves a batch that compacts entries while they are read.
func (c *storageCheck) saveWhileReading(what string, batch proto.SaveBatch) {
	c.step("Save of "+what+" while Entries runs", func() (err error) {
		c.readDuring(batch.Compacted.Index, c.last(), func() {
			err = c.storage.Save(batch)
			c.expect(batch)
		})
		return err
	})
}

// compact compacts the log up to an index and checks the result.
func (c *storageCheck) compact(index proto.Index) {
	c.save(fmt.Sprintf("Compacted %d", index), proto.SaveBatch{Compacted: c.id(index)})
}

// id returns the EntryID of an entry.
func (c *storageCheck) id(index proto.Index) proto.EntryID {
	return proto.EntryID{Index: index, Term: c.entries[index-1].Term}
}

// refuse saves a batch that does not fit, and checks that nothing has changed.
func (c *storageCheck) refuse(what string, batch proto.SaveBatch) {
	if c.ended {
		return
	}
	c.lastStep = "Save of " + what
	if c.storage.Save(batch) == nil {
		c.problem("want an error, got none")
	}
	c.lastStep += " and a restart"
	c.reopen()
}

// step runs do and checks the result, before a restart and after it.
func (c *storageCheck) step(what string, do func() error) {
	if c.ended {
		return
	}
	c.lastStep = what
	err := do()
	if err != nil {
		c.fatal("want no error, got %w", err)
		return
	}
	c.checkContents()
	if c.ended {
		return
	}
	c.lastStep = what + " and a restart"
	c.reopen()
}

// reopen restarts and checks the contents.
func (c *storageCheck) reopen() {
	c.close()
	var err error
	if c.storage, err = c.open(); err != nil {
		c.fatal("cannot open the storage: %w", err)
		return
	}
	got, err := c.storage.Load()
	if err != nil {
		c.fatal("Load: want no error, got %w", err)
		return
	}
	c.compare(got)
	c.checkContents()
}

func (c *storageCheck) close() {
	if closer, ok := c.storage.(interface{ Close() error }); ok {
		if err := closer.Close(); err != nil {
			c.problem("Close: %w", err)
		}
	}
	c.storage = nil
}

// compare compares what Load returned with the expected state.
func (c *storageCheck) compare(got proto.StorageState) {
	var terms proto.TermStarts
	for _, e := range c.entries[c.state.Compacted.Index:] {
		if n := len(terms); n == 0 || terms[n-1].Term != e.Term {
			terms = append(terms, proto.TermStart{First: e.Index, Term: e.Term})
		}
	}
	want := c.state
	for _, field := range []struct {
		name      string
		want, got any
	}{
		{"HardState.ID", want.HardState.ID, got.HardState.ID},
		{"HardState.Term", want.HardState.Term, got.HardState.Term},
		{"HardState.VotedFor", want.HardState.VotedFor, got.HardState.VotedFor},
		{"HardState.Incarnation", want.HardState.Incarnation, got.HardState.Incarnation},
		{"HardState.Fingerprint", want.HardState.Fingerprint, got.HardState.Fingerprint},
		{"HardState.Contacts", want.HardState.Contacts, got.HardState.Contacts},
		{"HardState.Joined", want.HardState.Joined, got.HardState.Joined},
		{"HardState.Configurations", want.HardState.Configurations, got.HardState.Configurations},
		{"Commit", want.Commit, got.Commit},
		{"Compacted", want.Compacted, got.Compacted},
		{"Last", c.last(), got.Last},
		{"Terms", []proto.TermStart(terms), got.Terms},
	} {
		if want, got := fmt.Sprintf("%v", field.want), fmt.Sprintf("%v", field.got); want != got {
			c.problem("Load: want %s %s, got %s", field.name, want, got)
		}
	}
}

// checkContents reads all entries, piece by piece, and asks for compacted ones.
func (c *storageCheck) checkContents() {
	compacted := c.state.Compacted.Index
	for _, first := range []proto.Index{1, compacted / 2, compacted} {
		if first == 0 || first > compacted {
			continue
		}
		if _, err := c.storage.Entries(first, compacted, 1<<20); !errors.Is(err, proto.ErrCompacted) {
			c.problem("Entries(%d, %d): want ErrCompacted, got %v", first, compacted, err)
		}
	}
	const piece = 1 << 20
	for first := compacted + 1; first <= c.last(); {
		entries, err := compareEntries(c.storage, c.entries, first, c.last(), piece)
		if err != nil {
			c.problem("%w", err)
			return
		}
		first = proto.LastIndex(entries) + 1
	}
	if _, err := c.storage.Entries(c.last()+1, c.last()+1, 1); err == nil {
		c.problem("Entries(%d, %d): want an error, since the last entry is %d, got none", c.last()+1, c.last()+1, c.last())
	}
}

// compareEntries reads entries from a storage and compares them with a log that starts at 1.
func compareEntries(storage Storage, log []proto.LogEntry, first, last proto.Index, maxBytes int) (proto.Entries, error) {
	call := fmt.Sprintf("Entries(%d, %d, %d)", first, last, maxBytes)
	entries, err := storage.Entries(first, last, maxBytes)
	if err != nil {
		return proto.Entries{}, fmt.Errorf("%s: want entries, got the error %w", call, err)
	}
	n := 0
	for got := range entries.All() {
		at := first + proto.Index(n)
		if at > last {
			return proto.Entries{}, fmt.Errorf("%s: want nothing after entry %d, got entry %d", call, last, got.Index)
		}
		if want := log[at-1]; got.Index != at || got.Term != want.Term || got.Kind != want.Kind || !bytes.Equal(got.Data, want.Data) {
			return proto.Entries{}, fmt.Errorf("%s: want entry %d of term %d and kind %d with %d bytes %.8x, "+
				"got entry %d of term %d and kind %d with %d bytes %.8x",
				call, at, want.Term, want.Kind, len(want.Data), want.Data, got.Index, got.Term, got.Kind, len(got.Data), got.Data)
		}
		n++
	}
	switch {
	case n == 0:
		return proto.Entries{}, fmt.Errorf("%s: want one entry at least, got none", call)
	case n > 1 && entries.Size() > maxBytes:
		return proto.Entries{}, fmt.Errorf("%s: want at most %d bytes, got %d in %d entries", call, maxBytes, entries.Size(), n)
	}
	return entries, nil
}

// readDuring reads random ranges up to last, from several goroutines, while do runs. Entries up
// to compacting may be compacted or not.
func (c *storageCheck) readDuring(compacting, last proto.Index, do func()) {
	const readers = 4
	storage, log, compacted := c.storage, c.entries, c.state.Compacted.Index
	stop := make(chan struct{})
	var group sync.WaitGroup
	for reader := range readers {
		random := rand.New(rand.NewPCG(uint64(reader), uint64(last)))
		group.Go(func() {
			for ended := false; !ended; {
				select {
				case <-stop:
					ended = true // read once more, after do
				default:
					runtime.Gosched() // let Save run
				}
				first := compacted + 1 + proto.Index(random.Uint64N(uint64(last-compacted)))
				end := first + proto.Index(random.Uint64N(uint64(last-first)+1))
				_, err := compareEntries(storage, log, first, end, 1<<random.IntN(20))
				if err != nil && (first > compacting || !errors.Is(err, proto.ErrCompacted)) {
					c.problem("%w", err)
					return
				}
			}
		})
	}
	do()
	close(stop)
	group.Wait()
}
