package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/reason"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
)

const (
	// askAfter is how long a server may take to answer a call before the client asks the others who
	// leads; askInterval, the pause between two such questions; streamAskEvery, that for streams,
	// which may be silent for long without a problem.
	askAfter       = 300 * time.Millisecond
	askInterval    = 500 * time.Millisecond
	streamAskEvery = time.Second
	// membersTimeout bounds one question.
	membersTimeout = time.Second
	// refreshInterval is how old the list of servers may become.
	refreshInterval = 10 * time.Second
)

// errMoved ends an attempt, since another server leads now.
var errMoved = errors.New("another metadata server is now the leader")

// attempt makes one call to a server. If the server was stopped or cut off, it does not answer,
// while its connection seems alive for long. So when the answer takes long, the client asks the
// others who leads, and if that is another server, the attempt ends with UNAVAILABLE.
func (c *Client) attempt(ctx context.Context, address string, call func(context.Context) error) (leader string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var found string
	ask := time.AfterFunc(askAfter, func() {
		if l := c.awaitOther(ctx, address); l != "" {
			found = l
			cancel(errMoved)
		}
	})
	defer ask.Stop()
	err = call(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errMoved) {
		return found, moved(ctx, address, err)
	}
	return "", err
}

// moved replaces the error of an attempt that was canceled because another server leads.
func moved(ctx context.Context, address string, err error) error {
	if errors.Is(context.Cause(ctx), errMoved) {
		return status.Errorf(codes.Unavailable, "metadata server %s: %v", address, errMoved)
	}
	return err
}

// awaitOther asks the other servers repeatedly who leads. It returns when that is another server,
// or the context ends.
func (c *Client) awaitOther(ctx context.Context, address string) string {
	for ctx.Err() == nil {
		c.suspect(address)
		if l := c.askAll(ctx, address); l != "" && l != address {
			return l
		}
		if retry.Sleep(ctx, askInterval) != nil {
			break
		}
	}
	return ""
}

// askAll asks all servers but one who leads, and returns the answer with the latest term.
func (c *Client) askAll(ctx context.Context, address string) (leader string) {
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	var mu sync.Mutex
	var term uint64
	var all sync.WaitGroup
	for _, other := range c.others(address) {
		all.Go(func() {
			r, err := c.membersAt(ctx, other)
			mu.Lock()
			defer mu.Unlock()
			if err == nil && r.Term >= term && r.Leader != "" {
				leader, term = r.Leader, r.Term
			}
		})
	}
	all.Wait()
	return c.acceptLeader(leader, term)
}

// askOne asks one of the others.
func (c *Client) askOne(ctx context.Context, address string) string {
	others := c.others(address)
	if len(others) == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	r, err := c.membersAt(ctx, others[rand.N(len(others))])
	if err != nil {
		return ""
	}
	return c.acceptLeader(r.Leader, r.Term)
}

// acceptLeader returns the leader that an answer names, unless the client has heard of a later
// term.
func (c *Client) acceptLeader(leader string, term uint64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term < c.term {
		return ""
	}
	c.term = term
	return leader
}

func (c *Client) others(address string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.list), func(a string) bool { return a == address })
}

// Ask asks the metadata server at a client address who the members are and who leads. It uses a new
// connection, since the caller wants to know whether that server answers now.
func Ask(ctx context.Context, address string, options ...Option) (*metapb.MembersReply, error) {
	c, err := New([]string{address}, options...)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.membersAt(ctx, address)
}

// membersAt asks one server, once.
func (c *Client) membersAt(ctx context.Context, address string) (*metapb.MembersReply, error) {
	conn, err := c.conn(address)
	if err != nil {
		return nil, err
	}
	return metapb.NewMetaClient(conn).Members(position.Refresh(ctx), &metapb.MembersRequest{})
}

// refresh asks the server that has just answered as leader for the list of metadata servers, unless
// the client has asked lately.
func (c *Client) refresh(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing || c.refreshing || address == c.refreshedAt && time.Since(c.refreshed) < refreshInterval {
		return
	}
	c.refreshing = true
	c.fetching.Go(func() { c.fetch(address) })
}

func (c *Client) fetch(address string) {
	ctx, cancel := context.WithTimeout(c.alive, membersTimeout)
	defer cancel()
	r, err := c.membersAt(ctx, address)
	if err == nil && c.node != nil {
		c.node.follow(r)
	}
	if err == nil && r.Leader == address {
		c.notifyLearned(r.ClientAddresses)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refreshing, c.refreshed, c.refreshedAt = false, time.Now(), address
	if err != nil || c.closed || r.Leader != address {
		return
	}
	c.adopt(r.ClientAddresses)
	if c.networks != nil {
		c.networks(r.Back, r.Front)
	}
}

// notifyLearned passes a changed list on. c.mu is not held, since the receiver may wait for a disk.
func (c *Client) notifyLearned(addresses []string) {
	if c.learned != nil && !slices.Equal(addresses, c.named) {
		c.named = addresses
		c.learned(slices.Clone(addresses))
	}
}

// adopt takes over the leader's list of servers. The addresses that the client was given stay at
// the end of the list: if all servers have moved, they are the only ones that an administrator can
// have updated. c.mu is held.
func (c *Client) adopt(addresses []string) {
	list := make([]string, 0, maxLearned)
	for _, a := range slices.Concat(addresses, c.given) {
		if a != "" && !slices.Contains(list, a) && len(list) < maxLearned {
			list = append(list, a)
		}
	}
	c.list = list
}

// stream is a stream that ends when its server does not lead any more.
type stream struct {
	grpc.ClientStream
	client  *Client
	address string
	end     context.CancelCauseFunc
}

// newStream opens a stream, and watches its server as long as it is open.
func (c *Client) newStream(ctx context.Context, address string, open func(context.Context) (grpc.ClientStream, error)) (*stream, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	opening, opened := context.WithCancel(ctx)
	ask := time.AfterFunc(askAfter, func() {
		if l := c.awaitOther(opening, address); l != "" {
			c.missed(address, l)
			cancel(errMoved)
		}
	})
	s, err := open(ctx)
	ask.Stop()
	opened()
	if err != nil {
		err = moved(ctx, address, err)
		cancel(nil)
		return nil, err
	}
	go c.watchOver(ctx, address, cancel)
	return &stream{ClientStream: s, client: c, address: address, end: cancel}, nil
}

// watchOver keeps the list of servers up to date while a stream is open, and ends the stream when
// another server leads. It asks more often at first: a stream is often opened again because its
// server has just died.
func (c *Client) watchOver(ctx context.Context, address string, cancel context.CancelCauseFunc) {
	opened := time.Now()
	for interval := askAfter; retry.Sleep(ctx, interval) == nil; {
		if time.Since(opened) >= streamAskEvery {
			interval = streamAskEvery
		}
		c.refresh(address)
		c.suspect(address)
		if l := c.askOne(ctx, address); l != "" && l != address {
			c.missed(address, l)
			cancel(errMoved)
		}
	}
}

// RecvMsg is the stream's.
func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		s.client.answeredBy(s.address)
		return nil
	}
	err = moved(s.Context(), s.address, err)
	s.end(nil)
	if status.Code(err) == codes.Unavailable {
		hint, _ := notLeader(err)
		s.client.missed(s.address, hint)
	}
	return reason.Restore(err)
}
