// Package pagecheck tests the live page and the trace page in Chromium, which must be on PATH.
// To write screenshots as well:
//
//	go test . -screenshots DIR
package pagecheck
