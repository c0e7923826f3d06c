package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/mounts"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

// fileScheme begins the URI of a contender whose volume is a file of a mount.
const fileScheme = "file:"

// mountFloors: times refers to the same volume over NBD, third to GlusterFS.
var mountFloors = map[string]floor{
	"4k rand read QD32":   {times: .5, third: 2},
	"4k rand write QD32":  {times: .5, third: 2},
	"4k seq write QD32":   {times: .5, third: 2},
	"4k rand read QD1":    {times: .5, third: 2},
	"4k rand write QD1":   {times: .5, third: 2},
	"128k seq read QD16":  {third: 2},
	"128k seq write QD16": {third: 2},
}

// mountSuite measures a file of a mount with fio, beside the same volume over NBD and beside a file
// of a GlusterFS mount.
func mountSuite(ctx context.Context, c config) (err error) {
	if err := workload.Need("fio"); err != nil {
		return err
	}
	cl, err := cluster.New(ctx, c.binary, c.dir, cluster.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Stop()) }()
	if _, err := cl.Run(ctx, "create", "bench", "-s", fmt.Sprint(volumeSize)); err != nil {
		return err
	}
	contenders, stop, err := startAll(c,
		func() (*contender, error) { return mounted(ctx, cl) },
		func() (*contender, error) {
			return &contender{name: "NBD", uri: cl.NBD("bench"), parts: partsOf(cl.Processes()), blank: true, stop: func() error { return nil }}, nil
		},
		func() (*contender, error) { return gluster(ctx, c) },
	)
	if err != nil {
		return err
	}
	medians, err := measure(c, benchmarks, contenders, mountFloors, func(who *contender, w benchmark) (sample, error) { return fioOnOpenVolume(ctx, c, who, w) })
	if err != nil {
		return errors.Join(err, stop())
	}
	return errors.Join(table("A file of a mount through fio, three replicas (NBD: the same volume)", benchmarks, contenders, medians, mountFloors, 0), stop())
}

// fioOnOpenVolume has the volume open while fio runs, as a guest has. So the lease has passed
// between the mount and the NBD server before the measurement begins.
func fioOnOpenVolume(ctx context.Context, c config, who *contender, w benchmark) (sample, error) {
	volume, err := who.open()
	if err != nil {
		return sample{}, err
	}
	defer volume.Close()
	return fio(ctx, c, who, w)
}

// open opens the volume for writing, and waits until it answers.
func (c *contender) open() (io.Closer, error) {
	if path, isFile := strings.CutPrefix(c.uri, fileScheme); isFile {
		return os.OpenFile(path, os.O_RDWR, 0)
	}
	client, err := nbd.Connect(c.uri)
	if err != nil {
		return nil, err
	}
	if err := client.Read(make([]byte, 4096), 0); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return client, nil
}

// mounted mounts a cluster that has the volume "bench".
func mounted(ctx context.Context, cl *cluster.Cluster) (*contender, error) {
	host, err := mounts.NewHost(ctx, cl, "mount")
	if err != nil {
		return nil, err
	}
	return &contender{name: "mount", uri: fileScheme + host.File("bench"), parts: partsOf(append(cl.Processes(), host.Server)), stop: host.Close}, nil
}

func partsOf(processes []*cluster.Process) (parts []part) {
	for _, p := range processes {
		parts = append(parts, part{p.Name, p.PID()})
	}
	return parts
}

// fioEngine returns the arguments with which fio reaches the volume. It uses a file as QEMU does
// with cache=none and aio=native.
func (c *contender) fioEngine() []string {
	if path, isFile := strings.CutPrefix(c.uri, fileScheme); isFile {
		return []string{"--ioengine=libaio", "--direct=1", "--filename=" + path}
	}
	return []string{"--ioengine=nbd", "--uri=" + c.uri}
}

// fillFile writes a whole volume that is a file.
func fillFile(path string, megabyte []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	for at := 0; at < volumeSize && err == nil; at += len(megabyte) {
		_, err = file.Write(megabyte)
	}
	return errors.Join(err, file.Sync(), file.Close())
}
