package main

import (
	"context"
	"errors"
	"net"
	"time"

	"pstorage/internal/nqn"
	"pstorage/itest/harness/nvme"
)

// namespaceVolume is served by a subsystem of the same name, which has a path through every host.
const namespaceVolume = "namespace"

// startSubsystem also enables high availability, which moves the subsystem's ownership.
func (s *site) startSubsystem(ctx context.Context) error {
	var actions []action
	create, admin := []string{"nvme", "create", "-n", namespaceVolume}, s.admin()
	for _, h := range s.hosts {
		actions, create = append(actions, h.command("shaman", "join")), append(create, "-a", h.net.Address()+"@"+h.name)
	}
	return sequence(ctx, append(actions, admin.command(create...),
		admin.command("nvme", "ns-add", "-t", namespaceVolume, "-l", "1", "--volume", namespaceVolume), admin.command("nvme", "start", "-t", namespaceVolume))...)
}

func (s *site) deleteSubsystem(ctx context.Context) error {
	return sequence(ctx, s.admin().command("nvme", "stop", "-t", namespaceVolume, "--force"),
		s.admin().command("nvme", "delete", "-t", namespaceVolume, "--force", "--clear-claims"))
}

type nvmeSession struct{ *nvme.Controller }

func connectNVMe(ctx context.Context, h *host) (session, error) {
	deadline, _ := ctx.Deadline()
	c, err := nvme.Connect(nvme.Options{Host: nqn.Prefix + "soak", Subsystem: nqn.Full(namespaceVolume), Digests: true,
		Dial: func() (conn net.Conn, err error) {
			err = h.net.Do(func() (err error) {
				conn, err = (&net.Dialer{}).DialContext(ctx, "tcp", h.net.Address()+":4420")
				return err
			})
			if err != nil {
				return nil, err
			}
			return conn, conn.SetDeadline(deadline)
		}})
	return nvmeSession{c}, err
}

func (s nvmeSession) read(first, count int) ([]byte, error) {
	c := nvme.Read(1, uint64(first), count*sectorBytes)
	return c.In, errors.Join(s.IO.SetDeadline(time.Now().Add(lunTimeout)), s.IO.Do(c))
}

func (s nvmeSession) write(batch []sectorWrite) error {
	commands := make([]*nvme.Command, len(batch))
	for i, w := range batch {
		commands[i] = nvme.Write(1, uint64(w.first), w.data)
	}
	failed := errors.Join(s.IO.SetDeadline(time.Now().Add(lunTimeout)), s.IO.Send(commands...))
	for i, c := range commands {
		err := s.IO.Wait(c)
		if batch[i].acknowledged = err == nil; !errors.Is(err, nvme.CapacityExceeded) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (s nvmeSession) Close() error {
	s.Controller.Close()
	return nil
}
