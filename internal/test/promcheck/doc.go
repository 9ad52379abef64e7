// Package promcheck tests the metrics and the example alerts of package admin with a real Prometheus.
// It needs prometheus and promtool on the PATH, as Debian's package prometheus installs them.
package promcheck
