package failover

import (
	"context"
	"errors"
	"fmt"
)

// Router is the guests' router in a lab of NewRouted.
const Router = frontSubnet + "254"

// NewRouted is New with a target that has a fixed portal on every node, each in its own subnet.
func NewRouted(ctx context.Context, binary, dir string, nodes int) (*Lab, error) {
	return start(ctx, binary, dir, nodes, Target, (*Lab).connectRouted)
}

// NewRoutedSubsystem is NewRouted with an NVMe subsystem.
func NewRoutedSubsystem(ctx context.Context, binary, dir string, nodes int) (*Lab, error) {
	return start(ctx, binary, dir, nodes, Subsystem, (*Lab).connectRouted)
}

func (l *Lab) connectRouted() (portals []string, err error) {
	routers := []string{Router + "/24"}
	for _, n := range l.Nodes {
		router := n.subnet() + "254"
		err = errors.Join(err, l.front.Plug(n.host, frontCard, n.Portal()+"/24"), n.host.Route(frontSubnet+"0/24", router))
		portals, routers = append(portals, n.Portal()+"@"+n.Name), append(routers, router+"/24")
	}
	return portals, errors.Join(err, l.front.Plug(l.client, frontCard, routers...), l.client.Forward(frontCard))
}

// Portal returns the node's address for initiators in a lab of NewRouted.
func (n *Node) Portal() string { return n.subnet() + "1" }

func (n *Node) subnet() string { return fmt.Sprintf("10.78.%d.", n.index+1) }
