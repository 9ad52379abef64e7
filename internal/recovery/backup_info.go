package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/wire/crc32c"
)

// BackupInfo describes a backup. The root package documents its fields.
type BackupInfo struct {
	Index       proto.Index    `json:"index"`
	Term        proto.Term     `json:"term"`
	StateBytes  int64          `json:"state_bytes"`
	Checksum    uint32         `json:"checksum"`
	Group       *proto.GroupID `json:"group,omitempty"`
	Cluster     string         `json:"cluster,omitempty"`
	Fingerprint string         `json:"fingerprint,omitempty"`
	Founding    string         `json:"founding,omitempty"`
	Time        time.Time      `json:"time,omitzero"`
}

func infoOf(m proto.BackupMetadata) BackupInfo {
	o := m.Origin
	info := BackupInfo{Index: m.Index, Term: m.Term, Cluster: o.Cluster, Fingerprint: o.Fingerprint, Founding: o.Founding, Time: o.Time}
	if m.Origin.IsHosted {
		info.Group = &m.Origin.Group
	}
	return info
}

// CheckBackup reads and checks a whole backup.
func CheckBackup(r io.Reader) (BackupInfo, error) { return CopyState(r, io.Discard) }

// CopyState reads and checks a whole backup, and writes its state to w.
func CopyState(r io.Reader, w io.Writer) (BackupInfo, error) {
	if w == nil {
		return BackupInfo{}, errors.New("raft: cannot read a backup: the writer is nil")
	}
	info, err := readBackup(r, func(state io.Reader, _ proto.BackupMetadata) error {
		_, err := io.Copy(w, state)
		return err
	})
	return info, backupError("read a backup", err)
}

// CopyBackup reads and checks a whole backup, and writes it to w. If it is of the cluster with this fingerprint and does not name the
// founding, as from a node of version 0.4.0, the copy does. Without that, no backup is proven to continue it.
func CopyBackup(r io.Reader, w io.Writer, fingerprint, founding string) (BackupInfo, error) {
	info, r := PeekBackup(r)
	if info.Founding != "" || founding == "" || info.Fingerprint != fingerprint {
		return CheckBackup(backup.Entire{Reader: io.TeeReader(r, w)})
	}
	info, err := readBackup(backup.Entire{Reader: r}, func(state io.Reader, m proto.BackupMetadata) error {
		m.Origin.Founding = founding
		return writeBackup(w, m, state)
	})
	return info, backupError("read a backup", err)
}

func discardState(state io.Reader, _ proto.BackupMetadata) error {
	_, err := io.Copy(io.Discard, state)
	return err
}

// readBackup has use read the whole state of a backup, and describes that backup.
func readBackup(r io.Reader, use func(state io.Reader, m proto.BackupMetadata) error) (BackupInfo, error) {
	source, m, err := OpenBackup(r)
	if err != nil {
		return BackupInfo{}, err
	}
	state := &summingReader{Reader: source, info: infoOf(m)}
	if err := use(state, m); err != nil {
		return BackupInfo{}, err
	}
	return state.info, nil
}

type summingReader struct {
	io.Reader
	info BackupInfo
}

func (r *summingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.info.StateBytes, r.info.Checksum = r.info.StateBytes+int64(n), crc32c.Extend(r.info.Checksum, p[:n])
	return n, err
}

// PeekBackup returns what the beginning of a backup says, and a reader of all of it. The description is zero if that beginning
// cannot be read, which whoever reads the backup finds out too.
func PeekBackup(r io.Reader) (BackupInfo, io.Reader) {
	var start bytes.Buffer
	_, m, err := OpenBackup(io.TeeReader(r, &start))
	if err != nil {
		m = proto.BackupMetadata{}
	}
	return infoOf(m), io.MultiReader(&start, r)
}

// Mismatch returns an error if a backup is known to be of another group, or of a cluster with another name. group is nil for a
// plain node.
func Mismatch(info BackupInfo, group *proto.GroupID, cluster string) error {
	switch {
	case info.Group != nil && group != nil && *info.Group != *group:
		return fmt.Errorf("the backup is of group %d, and not of group %d", *info.Group, *group)
	case info.Cluster != "" && cluster != "" && info.Cluster != cluster:
		return fmt.Errorf("the backup is of the cluster %q, and not of %q", info.Cluster, cluster)
	default:
		return nil
	}
}
