package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"reflect"
	"testing"
)

var allModes = []CrashMode{CrashLose, CrashKeep, CrashTear, CrashScatter, CrashKill}

const seeds = 60

// newDisk returns a disk with an empty directory "data" that is durable.
func newDisk(t *testing.T) *Memory {
	t.Helper()
	disk := NewMemory()
	must(t, disk.MkdirAll("data"))
	return disk
}

// newFile returns a disk with the file "data/a", durable with its content.
func newFile(t *testing.T, content string) (*Memory, File) {
	t.Helper()
	disk := newDisk(t)
	file := create(t, disk, "data/a")
	write(t, file, 0, content)
	must(t, file.Sync())
	must(t, disk.SyncDir("data"))
	return disk, file
}

// outcomes counts what crashes with different seeds leave of "data/a".
func outcomes(disk *Memory, mode CrashMode) map[string]int {
	found := make(map[string]int)
	for seed := range uint64(seeds) {
		if content, ok := disk.CrashClone(mode, seed).Files()["data/a"]; ok {
			found[string(content)]++
		} else {
			found["no file"]++
		}
	}
	return found
}

func wantOutcomes(t *testing.T, disk *Memory, mode CrashMode, want ...string) {
	t.Helper()
	found := outcomes(disk, mode)
	for _, content := range want {
		if found[content] == 0 {
			t.Errorf("%v never leaves %.40q", mode, content)
		}
		delete(found, content)
	}
	for content := range found {
		t.Errorf("%v leaves %.40q", mode, content)
	}
}

func TestUnsyncedContentMayVanish(t *testing.T) {
	disk, file := newFile(t, "old")
	write(t, file, 0, "new")
	wantOutcomes(t, disk, CrashLose, "old")
	wantOutcomes(t, disk, CrashKeep, "new")
	wantOutcomes(t, disk, CrashKill, "new")
	wantOutcomes(t, disk, CrashScatter, "old", "new")
	wantOutcomes(t, disk, CrashTear, "old", "new", "nld", "ned")
}

// Scenario D5.
func TestNamesNeedSyncDir(t *testing.T) {
	disk := newDisk(t)
	file := create(t, disk, "data/a")
	write(t, file, 0, "content")
	must(t, file.Sync())
	wantOutcomes(t, disk, CrashLose, "no file")
	wantOutcomes(t, disk, CrashKeep, "content")
	wantOutcomes(t, disk, CrashKill, "content")
	wantOutcomes(t, disk, CrashTear, "no file", "content")
	wantOutcomes(t, disk, CrashScatter, "no file", "content")
	must(t, disk.SyncDir(""))
	wantOutcomes(t, disk, CrashLose, "no file")
	must(t, disk.SyncDir("data"))
	for _, mode := range allModes {
		wantOutcomes(t, disk, mode, "content")
	}
	must(t, disk.Remove("data/a"))
	wantOutcomes(t, disk, CrashLose, "content")
	wantOutcomes(t, disk, CrashScatter, "no file", "content")
	must(t, disk.SyncDir("data"))
	wantOutcomes(t, disk, CrashScatter, "no file")
}

// TestMkdirAllIsDurable crashes at each of its operations, and after kills.
//
// Scenario D6.
func TestMkdirAllIsDurable(t *testing.T) {
	for kill := 1; ; kill++ {
		disk := NewMemory()
		disk.FailAfter(kill)
		err := disk.MkdirAll("a/b/c")
		restarted := disk.CrashClone(CrashKill, 0)
		must(t, restarted.MkdirAll("a/b/c"))
		if _, err := restarted.CrashClone(CrashLose, 0).List("a/b/c"); err != nil {
			t.Fatalf("killed at operation %d: %v", kill, err)
		}
		if err == nil {
			if kill != 7 {
				t.Errorf("three directories took %d operations", kill-1)
			}
			return
		}
	}
}

// workload makes one of every kind of change.
func workload(disk *Memory) error {
	if err := disk.MkdirAll("data"); err != nil {
		return err
	}
	file, err := disk.Create("data/a.new")
	if err != nil {
		return err
	}
	if err := file.Allocate(2000); err != nil {
		return err
	}
	for i := range 4 {
		p := bytes.Repeat([]byte{byte('1' + i)}, 400)
		if _, err := file.WritevAt([][]byte{p[:100], p[100:]}, int64(i*400)); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}
	}
	return errors.Join(file.Truncate(1600), disk.Rename("data/a.new", "data/a"), disk.SyncDir("data"),
		disk.Remove("data/a"), file.Close())
}

func TestCrashAtEveryOperation(t *testing.T) {
	whole := NewMemory()
	must(t, workload(whole))
	count := whole.Operations()
	if count != 16 {
		t.Errorf("%d operations", count)
	}
	for n := 1; n <= count; n++ {
		disk := NewMemory()
		var last Op
		disk.Inject(func(op Op) error {
			if op.Number > 0 {
				last = op
			}
			return nil
		})
		disk.FailAfter(n)
		wantError(t, workload(disk), ErrCrashed)
		if !disk.Crashed() || disk.Operations() != n || last.Number != n-1 {
			t.Errorf("crash at %d: %d operations, the last %v", n, disk.Operations(), last)
		}
		_, err := disk.List("data")
		wantError(t, err, ErrCrashed)
		_, err = disk.Lock("data")
		wantError(t, err, ErrCrashed)
		for _, mode := range allModes {
			disk.CrashClone(mode, uint64(n)).Files()
		}
	}
	disk := NewMemory()
	disk.FailAfter(count + 1)
	must(t, workload(disk))
	disk.FailAfter(count)
	wantError(t, disk.Remove("data/a"), ErrCrashed)
}

// TestFailedSyncLosesBytes fails one Sync; the later ones return nil.
//
// Scenario D1.
func TestFailedSyncLosesBytes(t *testing.T) {
	for _, keep := range []bool{false, true} {
		disk, file := newFile(t, "old")
		disk.KeepAfterFailedSync(keep)
		disk.Inject(Nth(OpSync, 2, ErrIO))
		write(t, file, 0, "NEW")
		must(t, file.Sync())
		write(t, file, 1, "ew, and more")
		wantError(t, file.Sync(), ErrIO)
		if keep {
			wantContent(t, file, "New, and more")
		} else {
			wantContent(t, file, "NEW")
		}
		must(t, file.Sync())
		wantOutcomes(t, disk, CrashKeep, "NEW")
		wantOutcomes(t, disk, CrashScatter, "NEW")
		write(t, file, 0, "n")
		must(t, file.Sync())
		if !keep {
			wantOutcomes(t, disk, CrashLose, "nEW")
		}
	}
}

func TestAtRest(t *testing.T) {
	disk := NewMemory()
	must(t, disk.Put("data/deep/a", []byte("content")))
	must(t, disk.Put("/b", []byte("x")))
	must(t, disk.Put("b", []byte("y")))
	want := map[string][]byte{"data/deep/a": []byte("content"), "b": []byte("y")}
	for _, mode := range allModes {
		if got := disk.CrashClone(mode, 1).Files(); !reflect.DeepEqual(got, want) {
			t.Errorf("%v leaves %q", mode, got)
		}
	}
	copied := NewMemory()
	for name, content := range disk.Files() {
		must(t, copied.Put(name, content))
	}
	must(t, disk.Corrupt("data/deep/a", 1, 0x20))
	must(t, disk.Cut("data/deep/a", 4))
	if got := disk.CrashClone(CrashLose, 0).Files()["data/deep/a"]; string(got) != "cOnt" {
		t.Errorf("damaged file is %q", got)
	}
	if got := copied.Files(); !reflect.DeepEqual(got, want) {
		t.Errorf("the copy is %q", got)
	}
	wantError(t, disk.Corrupt("data/deep/a", 4, 1), fs.ErrInvalid)
	wantError(t, disk.Corrupt("x", 0, 1), fs.ErrNotExist)
	wantError(t, disk.Cut("x", 0), fs.ErrNotExist)
	wantError(t, disk.Put("data", nil), fs.ErrInvalid)
	wantError(t, disk.Put("b/c", nil), fs.ErrInvalid)
}

func TestNamesOfKinds(t *testing.T) {
	for text, value := range map[string]fmt.Stringer{
		"rename": OpRename, "size": OpSize, "OpKind(99)": OpKind(99),
		"tear": CrashTear, "CrashMode(-1)": CrashMode(-1),
		"3 write a 8+5":   Op{Kind: OpWrite, Number: 3, Name: "a", Offset: 8, Length: 5},
		"4 rename a to b": Op{Kind: OpRename, Number: 4, Name: "a", To: "b"},
		"0 list a":        Op{Kind: OpList, Name: "a"},
	} {
		if got := value.String(); got != text {
			t.Errorf("%q, want %q", got, text)
		}
	}
}
