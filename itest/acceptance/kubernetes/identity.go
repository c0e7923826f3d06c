package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// newStateDirectory gives the drivers a new identity while a pod writes, and then the old one.
func (s *site) newStateDirectory(ctx context.Context) (string, error) {
	if _, err := s.shell(ctx, ext4Claim.name, startWriter); err != nil {
		return "", err
	}
	if err := s.upgrade(ctx, loopDevices, "node.stateDirectory=/var/lib/moved"); err != nil {
		return "", err
	}
	// These writes outlast the minute after which the attacher compares its attachments.
	if _, err := s.shell(ctx, ext4Claim.name, `last=$(($(wc -l </data/lines) + 400))
until [ -e /tmp/stopped ] || grep -qx $last /data/lines; do sleep 1; done`); err != nil {
		return "", err
	}
	if err := s.upgrade(ctx, loopDevices); err != nil {
		return "", err
	}
	writes, err := s.shell(ctx, ext4Claim.name, stopWriter)
	return writes + " synced writes succeeded while node.stateDirectory changed", err
}

// rebuiltCluster creates the pstorage cluster again, and follows the manual's remedy.
func (s *site) rebuiltCluster(ctx context.Context) (string, error) {
	if err := inOrder(ctx, s.eraseStorage, s.startStorage); err != nil {
		return "", err
	}
	if err := s.storeTokens(ctx, unchanged); err != nil {
		return "", err
	}
	for _, node := range []string{"a", "b"} {
		if err := s.awaitDriverLog(ctx, node, "certificate of another cluster"); err != nil {
			return "", err
		}
		if err := os.RemoveAll(s.path(node, "lib", "pstorage-csi")); err != nil {
			return "", err
		}
	}
	if err := s.do(ctx, "-n "+namespace+" delete pods --all"); err != nil {
		return "", err
	}
	return "each node logged the reason, and a new claim worked after the remedy", s.startWithData(ctx, ext4Claim)
}

func (s *site) eraseStorage(context.Context) error {
	err := s.stopStorage()
	for i := range s.disks {
		err = errors.Join(err, s.control().Unalias(chunkServerAddress(i+1)))
	}
	s.storage, s.disks = nil, nil
	return errors.Join(err, os.RemoveAll(s.path("storage")))
}

// awaitDriverLog waits until the driver of a node has logged a warning with the given words.
func (s *site) awaitDriverLog(ctx context.Context, node, words string) error {
	driver, err := s.driverPod(ctx, node)
	if err != nil {
		return err
	}
	return await(ctx, func() error {
		log, err := s.kubectl(ctx, "-n", namespace, "logs", driver)
		for line := range strings.Lines(log) {
			if strings.Contains(line, "WARN") && strings.Contains(line, words) {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the driver of node %s has not warned of %q", node, words))
	})
}
