package address

import (
	"errors"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// requester sends the netlink requests that package netlink has no function for.
type requester struct {
	protocol int
	handle   *nl.SocketHandle
}

func newRequester(protocol int) (*requester, error) {
	s, err := nl.Subscribe(protocol)
	if err != nil {
		return nil, err
	}
	timeout := unix.NsecToTimeval(netlinkTimeout.Nanoseconds())
	return &requester{protocol, &nl.SocketHandle{Socket: s}}, errors.Join(s.SetSendTimeout(&timeout), s.SetReceiveTimeout(&timeout))
}

// do returns the messages of the reply.
func (r *requester) do(kind, flags int, body []byte) ([][]byte, error) {
	request := nl.NewNetlinkRequest(kind, flags)
	request.Sockets = map[int]*nl.SocketHandle{r.protocol: r.handle}
	request.AddRawData(body)
	return request.Execute(r.protocol, 0)
}

func (r *requester) close() {
	if r != nil {
		r.handle.Close()
	}
}
