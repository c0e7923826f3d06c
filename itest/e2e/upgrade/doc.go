// Package upgrade tests that today's program works with what earlier releases have left. It opens
// their clusters with all data. It has the commands and JSON fields of the previous release, whose
// running cluster can be upgraded daemon by daemon. Older programs are refused.
//
// testdata has a directory for each release, named after its commit, with files that the release
// wrote. tar packed them with the holes of sparse files. "go test -tags e2e ./itest/e2e/upgrade
// -run /COMMIT -make" creates them again, as root, with a program built from that commit.
package upgrade
