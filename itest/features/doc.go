// Package features tests that features do not block each other. It applies ordinary operations to
// the same volumes and ploop disks in an order that a seed determines, on clusters in the test's
// process. A model knows the data of every object and snapshot, and which refusals are right.
package features
