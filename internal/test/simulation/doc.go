// Package simulation tests whole clusters of real replicas, and whole hosts, in the simulated world of package sim. One seed
// decides all faults, clients and operators of a run. The package has only tests, which
// docs/internals/test-tools.md describes.
package simulation
