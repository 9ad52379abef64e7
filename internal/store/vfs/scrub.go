package vfs

// Pace is called after each read of a scrub, and waits as long as the rate limit requires for that many
// bytes. An error ends the scrub.
type Pace func(bytes int) error

// ForScrub wraps a file for checking its first length bytes. Each read calls pace, and a failed read
// counts as damage. Where the system allows it, reads come from the medium and not from the cache.
func ForScrub(file File, name string, length int64, pace Pace) File {
	dropCache(file, length)
	return scrubFile{file, name, pace}
}

func dropCache(file File, length int64) {
	if cached, ok := file.(interface{ dropCache(length int64) }); ok {
		cached.dropCache(length)
	}
}

type scrubFile struct {
	File
	name string
	pace Pace
}

func (f scrubFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if n < len(p) {
		return n, Corruptf(f.name, offset+int64(n), "it cannot be read: %v", err)
	}
	if err := f.pace(n); err != nil {
		return 0, err
	}
	return n, nil
}
