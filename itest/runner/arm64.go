package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"

	"pstorage/itest/harness/releases"
)

var arm64Build = build{name: "arm64", env: []string{"GOARCH=arm64"}, emulator: "qemu-aarch64"}

// formatPackages have the formats of stored data. Each one more must be cross-compiled.
var formatPackages = []string{"backup/repo", "backup/stream", "blockstore/cache", "cs/chunk", "cs/journal", "cs/pack", "cs/store", "cs/wire",
	"internal/boltsum", "meta/fsm", "ploop/image"}

// formatTest matches the tests that compare with golden files and known checksums.
var formatTest = regexp.MustCompile(`Format|Golden|NeverChange|AreStable|StaysReadable`)

// arm64 is the tier that runs under qemu-user. In its second stage, only the pstorage binary is
// emulated. It takes turns with a native binary, and opens a cluster that 0.4 wrote on amd64. The
// tests of later clusters make it start itself, which fails unless binfmt_misc is set up.
var arm64 = []stage{
	{name: "arm64-formats", build: arm64Build, packages: func(dir string) bool { return slices.Contains(formatPackages, dir) },
		tests: formatTest.MatchString},
	{name: "arm64-daemons", product: &arm64Build, packages: under("itest/smoke", "itest/e2e/upgrade"),
		flags: []string{"-test.run=" + pattern([]string{"TestNBDAndISCSIShareDataThatSurvivesACrash",
			"TestClustersOfTheReleaseOpen/" + releases.Commits["0.4"] + "/packed"})}},
}

// findEmulator fails if the build's programs cannot run here.
func (b build) findEmulator() error {
	if b.emulator == "" {
		return nil
	}
	if _, err := exec.LookPath(b.emulator); err != nil {
		return fmt.Errorf("%w; install the package qemu-user", err)
	}
	return nil
}

// command returns the command that runs a program of the build.
func (b build) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	if b.emulator == "" {
		return exec.CommandContext(ctx, program, args...)
	}
	return exec.CommandContext(ctx, b.emulator, append([]string{program}, args...)...)
}

// emulateProduct builds the pstorage binary, and returns the path of a script that runs it.
func (b build) emulateProduct(ctx context.Context) (string, error) {
	if err := b.findEmulator(); err != nil {
		return "", err
	}
	program, err := b.compileProduct(ctx)
	if err != nil {
		return "", err
	}
	script := program + ".sh"
	return script, os.WriteFile(script, []byte("#!/bin/sh\nexec "+b.emulator+` "${0%.sh}" "$@"`+"\n"), 0o755)
}
