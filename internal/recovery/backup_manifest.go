package recovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/vfs"
)

// ManifestName is the file that makes a directory a set.
const ManifestName = "manifest.json"

const (
	unfinishedManifestName = ManifestName + ".unfinished"

	manifestVersion  = 1
	maxManifestBytes = 256 << 20
)

type manifest struct {
	Version int           `json:"raft_backup_set"`
	Backups []GroupBackup `json:"backups"`
}

// IsLeftByRun reports whether a name is that of a file which an interrupted run leaves in a set, and which is no backup.
func IsLeftByRun(name string) bool { return name == vfs.LockName || name == unfinishedManifestName }

// looseFile matches the names of backups that were taken one by one.
var looseFile = regexp.MustCompile(`^(?:group[-_]?|g)?(\d+)(?:\.(?:backup|bak|snap))?(?:\.gz)?$`)

func encodeManifest(w io.Writer, backups []GroupBackup) error {
	m := manifest{manifestVersion, slices.Clone(backups)}
	for i := range m.Backups {
		m.Backups[i].File = filepath.Base(m.Backups[i].File)
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "\t")
	return encoder.Encode(m)
}

func readManifest(fs vfs.FS, dir string) ([]GroupBackup, error) {
	name := filepath.Join(dir, ManifestName)
	file, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() // it was only read
	data, err := io.ReadAll(io.LimitReader(readerOf(file), maxManifestBytes))
	if err != nil {
		return nil, err
	}
	var m manifest
	switch err := json.Unmarshal(data, &m); {
	case m.Version > manifestVersion:
		return nil, fmt.Errorf("%w: %s has version %d, and this one reads version %d", backup.ErrNewer, name, m.Version, manifestVersion)
	case err != nil:
		return nil, fmt.Errorf("%w: %s cannot be read: %w: want JSON in UTF-8 without a byte order mark, as it was written", backup.ErrDamaged, name, err)
	case m.Version != manifestVersion || len(m.Backups) == 0:
		return nil, fmt.Errorf("%w: %s is not the manifest of a set of backups", backup.ErrDamaged, name)
	}
	for i, b := range m.Backups {
		if b.File != filepath.Base(b.File) || b.Info.Index == 0 {
			return nil, fmt.Errorf("%w: %s has an invalid entry for group %d", backup.ErrDamaged, name, b.Group)
		}
		m.Backups[i].File = filepath.Join(dir, b.File)
	}
	return m.Backups, nil
}

// ReadSet lists the backups of a set, sorted by group. In a directory without a manifest it lists the files that are named after
// a group, without their Info.
func ReadSet(dir string) ([]GroupBackup, error) { return ReadSetOn(vfs.OSForBackups(), dir) }

// ReadSetOn is ReadSet for any file system.
func ReadSetOn(fs vfs.FS, dir string) (backups []GroupBackup, err error) {
	if backups, err = readManifest(fs, dir); errors.Is(err, iofs.ErrNotExist) {
		backups, err = listLoose(fs, dir)
	}
	if err == nil {
		err = sortByGroup(backups)
	}
	if err != nil {
		return nil, backupError("read the set of backups in "+dir, err)
	}
	return backups, nil
}

func listLoose(fs vfs.FS, dir string) (backups []GroupBackup, err error) {
	names, err := fs.List(dir)
	for _, name := range names {
		if setFile.MatchString(name) {
			return nil, fmt.Errorf("%w: it has no %s, so it was interrupted or is copied in part", backup.ErrDamaged, ManifestName)
		}
		if match := looseFile.FindStringSubmatch(name); match != nil {
			if group, err := strconv.ParseUint(match[1], 10, 64); err == nil {
				backups = append(backups, GroupBackup{Group: proto.GroupID(group), File: filepath.Join(dir, name)})
			}
		}
	}
	if err == nil && len(backups) == 0 {
		err = proto.WithSentinel(fmt.Errorf("it has no %s, and no file that is named after a group, such as 7.backup", ManifestName), proto.ErrNoData)
	}
	return backups, err
}

// sortByGroup returns an error if two backups are of one group.
func sortByGroup(backups []GroupBackup) error {
	slices.SortStableFunc(backups, func(a, b GroupBackup) int { return cmp.Compare(a.Group, b.Group) })
	for i := 1; i < len(backups); i++ {
		if a, b := backups[i-1], backups[i]; a.Group == b.Group {
			return proto.WithSentinel(fmt.Errorf("both %s and %s are backups of group %d: keep one", a.File, b.File, a.Group), proto.ErrInvalidChange)
		}
	}
	return nil
}
