package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pstorage/itest/harness/cluster"
)

// protection measures what it costs to protect data on the network: the same volume with one
// replica, over plain connections, authenticated ones (crc) and encrypted ones (secure). Client and
// server share this machine's processors.
func protection(ctx context.Context, c config) error {
	contenders, stop, err := startAll(c,
		func() (*contender, error) { return protected(ctx, c, "plain", false, false) },
		func() (*contender, error) { return protected(ctx, c, "crc", true, false) },
		func() (*contender, error) { return protected(ctx, c, "secure", true, true) },
	)
	if err != nil {
		return errors.Join(err, stop())
	}
	medians, err := measure(c, benchmarks, contenders, protectionFloors, load(c))
	if err != nil {
		return errors.Join(err, stop())
	}
	return errors.Join(table("One replica, every server a process of its own; connections to the chunk server",
		benchmarks, contenders, medians, protectionFloors, 0), stop())
}

// protectionFloors is empty: the ratios depend on the processor's speed at encryption.
var protectionFloors = map[string]floor{}

// protected starts a cluster with one chunk server.
func protected(ctx context.Context, c config, name string, closed, encrypted bool) (*contender, error) {
	cl, err := cluster.New(ctx, c.binary, filepath.Join(c.dir, name), cluster.Options{Servers: 1, Replicas: "1", Closed: closed})
	if err != nil {
		return nil, err
	}
	if closed && !encrypted {
		_, err = cl.Run(ctx, "encrypt-data", "off")
	}
	if closed && encrypted {
		err = cl.ForceTCP(ctx)
	}
	if err == nil {
		_, err = cl.Run(ctx, "create", "bench", "-s", fmt.Sprint(volumeSize))
	}
	if err != nil {
		return nil, errors.Join(err, cl.Stop())
	}
	us := &contender{name: name, uri: cl.NBD("bench"), stop: cl.Stop}
	for _, p := range cl.Processes() {
		us.parts = append(us.parts, part{p.Name, p.PID()})
	}
	return us, nil
}
