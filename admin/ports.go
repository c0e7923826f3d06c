package admin

import (
	"context"
	"errors"
	"net"

	"pstorage/meta/metapb"
)

// CheckDataPort fails with Refused if another host cannot connect to a chunk server on this one,
// whose name is host. Without an address, it tests an arbitrary port, such as a new server gets. It
// passes if the cluster has no other host.
func (c *Client) CheckDataPort(ctx context.Context, host, address string) error {
	check := func(address string) (*metapb.CheckPortReply, error) {
		reply, err := callHosts(ctx, c, "test the data port", metapb.HostsClient.CheckPort, &metapb.CheckPortRequest{Host: host, Address: address})
		if errors.Is(err, errNoHostService) {
			return nil, nil
		}
		return reply, err
	}
	if address == "" {
		reply, err := check("")
		if err != nil || reply.GetCallerIp() == "" {
			return err
		}
		l, err := net.Listen("tcp", net.JoinHostPort(reply.CallerIp, "0"))
		if err != nil {
			return nil // the cluster sees this host under a translated address, which no server would use
		}
		defer l.Close()
		address = l.Addr().String()
	}
	reply, err := check(address)
	if reply.GetError() != "" {
		return Errorf(Refused, "host %s cannot connect to a data port of this host (%s); chunk servers use arbitrary ports, so allow "+
			"all traffic between the hosts in their firewalls, or choose a port with make-cs -a", reply.From, reply.Error)
	}
	return err
}
