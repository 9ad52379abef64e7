package raft

// InspectSurvivor reads and checks the data directory of a node that is not running. It changes
// nothing, so the directory may be on a read-only medium. Compare all survivors before you recover
// one. Errors are those of [RecoverCluster].
func InspectSurvivor(dataDir string) (Survivor, error) {
	return inspectDataDir(dataDir)
}

// VerifyDataDir is [InspectSurvivor], and also checks what a node can start without: it reads every entry
// and every snapshot. For damage the error wraps a [*CorruptError] for each damaged file.
func VerifyDataDir(dataDir string) (Survivor, error) {
	return verifyDataDir(dataDir)
}
