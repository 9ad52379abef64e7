package driver

// Tuning holds the settings that may change while a node runs.
type Tuning struct {
	SnapshotEntries, SnapshotBytes, TrailingEntries int
	SnapshotRate                                    int
}

// Tune replaces these settings, from the next step on.
func (d *Driver) Tune(t Tuning) {
	d.settings.SnapshotEntries, d.settings.SnapshotBytes, d.settings.TrailingEntries = t.SnapshotEntries, t.SnapshotBytes, t.TrailingEntries
	d.settings.SnapshotRate = t.SnapshotRate
}
