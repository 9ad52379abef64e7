package snapshot

import "io"

const retainedSuffix = ".retained"

// LastRetained returns the last entry in a file of [Store.WriteRetained], or 0 if the name is that of another file.
func LastRetained(name string) uint64 {
	if n, ok := parseName(name, retainedSuffix, 2); ok {
		return n[1]
	}
	return 0
}

// RetainedPath returns the file for the entries from first to last.
func (s *Store) RetainedPath(first, last uint64) string {
	return s.path(formatName(retainedSuffix, first, last))
}

// WriteRetained durably writes that file. The store never removes it.
func (s *Store) WriteRetained(first, last uint64, entries func(io.Writer) error) error {
	if err := s.replace(s.RetainedPath(first, last), ID{Index: first}, nil, entries); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}
