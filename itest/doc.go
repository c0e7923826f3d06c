// Package itest has no code: its directories test and measure the system as a whole.
//
// The suites:
//
//	smoke       a volume on the real binary, over NBD and iSCSI (make test)
//	sim         simulation: a whole cluster in one process, with virtual time, and faults that a
//	            seed decides (make test-sim)
//	model       model checks of the safety rules (make test-sim)
//	features    operations of different features on the same objects, in random order (make
//	            test-unit)
//	e2e         tests with real processes and real clients (make test-e2e)
//	acceptance  trials that take minutes to hours: faults under load, power cuts, iSCSI conformance,
//	            kernels in virtual machines (make judge)
//	bench       speed, side by side with other servers (make bench)
//	lint        checks of the source and the docs (make lint)
//
// What they share:
//
//	runner      the program that runs the tiers of tests for make
//	harness     clusters of processes, network namespaces, faults, small NBD and iSCSI clients
package itest
