package main

import (
	"context"
	"errors"
	"path/filepath"

	"pstorage/itest/acceptance/kubernetes"
)

// kubernetes runs the Helm chart on two nodes in namespaces.
func (j *runner) kubernetes(ctx context.Context) (string, error) {
	return "the chart's pods served claims on two nodes, with the data compared", j.withKubernetes(ctx, kubernetes.Run)
}

// kubernetesGuest runs the Helm chart on a node with the kernel's NBD driver.
func (j *runner) kubernetesGuest(ctx context.Context) (string, error) {
	return "a pod's fio verified through restarts of the driver and the data path", j.withKubernetes(ctx, kubernetes.RunGuest)
}

func (j *runner) withKubernetes(ctx context.Context, run func(context.Context, kubernetes.Options) error) error {
	if j.kubernetesPrograms == "" {
		return errors.New("name the directory with the Kubernetes programs with -kubernetes (see docs/internals/testing.md)")
	}
	programs, err := filepath.Abs(j.kubernetesPrograms)
	if err != nil {
		return err
	}
	return run(ctx, kubernetes.Options{Binary: j.binary, Programs: programs, Dir: j.dir})
}
