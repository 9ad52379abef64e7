package fromhashicorp

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	hashicorp "github.com/hashicorp/raft"
)

// A FileSnapshotStore keeps each snapshot in snapshots/TERM-INDEX-TIME, which ends in .tmp until it is complete.
const (
	snapshotsDir = "snapshots"
	metadataFile = "meta.json"
	stateFile    = "state.bin"
)

// openSnapshots copies and opens the complete snapshots below base. The store skips unreadable metadata with a
// warning, so its list is checked against the directories.
func (c *copied) openSnapshots(base string) error {
	from := filepath.Join(base, snapshotsDir)
	names, err := copySnapshots(filepath.Join(c.dir, snapshotsDir), from)
	if err == nil && len(names) > 0 {
		err = c.remember(from)
	}
	if err != nil {
		return err
	}
	store, err := hashicorp.NewFileSnapshotStoreWithLogger(c.dir, math.MaxInt, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	listed, err := store.List()
	if err != nil {
		return err
	}
	for _, name := range names {
		var p position
		_, nameErr := fmt.Sscanf(name, "%d-%d-", &p.term, &p.index)
		metadata := filepath.Join(from, name, metadataFile)
		_, err := os.Stat(metadata)
		isListed := slices.ContainsFunc(listed, func(m *hashicorp.SnapshotMeta) bool {
			return m.ID == name && (nameErr != nil || positionOf(m) == p)
		})
		// A kill may interrupt the deletion of an old snapshot.
		isHalfDeleted := errors.Is(err, fs.ErrNotExist) && nameErr == nil && len(listed) > 0 && comparePositions(p, positionOf(listed[0])) <= 0
		if !isListed && !isHalfDeleted {
			return c.source.damaged("%s cannot be read, or does not fit the name of its directory", metadata)
		}
	}
	c.source.Snapshots = store
	return nil
}

// copySnapshots returns the names of the complete snapshots. It leaves missing files to the checks of the store.
func copySnapshots(to, from string) (names []string, err error) {
	entries, err := os.ReadDir(from)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		name := entry.Name()
		if entry.Type().IsRegular() || strings.HasSuffix(name, ".tmp") || name == "lost+found" {
			continue
		}
		for _, file := range []string{metadataFile, stateFile} {
			if err := copyFiles(filepath.Join(to, name), filepath.Join(from, name, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
		names = append(names, name)
	}
	return names, nil
}
