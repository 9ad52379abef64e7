// Package invariants lets tests have every node check itself, in whichever package they are.
package invariants

// Checked makes each driver that is created from then on check its invariants after every
// step. TestMain sets it. In programs it stays false.
var Checked bool
