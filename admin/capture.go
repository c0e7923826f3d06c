package admin

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// captureTries is how often a capture is requested while the leader changes or the files are busy.
	captureTries = 3
	capturePause = time.Second
)

// capture returns the selected trees as they were at one instant, with snapshots of their data. The
// caller deletes these. After a failure, some may remain; they have the labels of the request.
func (c *Client) capture(ctx context.Context, request *metapb.CaptureRequest) (all *metapb.CaptureReply, err error) {
	h := holder{c: c} // opens only the files that were not closed cleanly
	err = h.do(ctx, func() (err error) {
		for try := 1; ; try++ {
			all, err = c.captureOnce(ctx, request)
			temporary := status.Code(err) == codes.Unavailable || status.Code(err) == codes.Aborted
			if !temporary || try == captureTries || retry.Sleep(ctx, capturePause) != nil {
				return err
			}
		}
	})
	if closeErr := h.release(); closeErr != nil && err == nil {
		c.notify(Warning, "%v", closeErr)
	}
	if errors.Is(err, errContended) {
		return nil, Errorf(Unavailable, "cannot create the snapshots: %w", err)
	}
	return all, c.explainSnapshot("create snapshots", err)
}

func (c *Client) captureOnce(ctx context.Context, request *metapb.CaptureRequest) (*metapb.CaptureReply, error) {
	if _, err := c.lookup(ctx, "/"); err != nil { // unlike a stream, this follows the leader
		return nil, err
	}
	conn, err := c.Conn()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := metapb.NewCapturesClient(conn.Client).Capture(ctx, request)
	all := &metapb.CaptureReply{}
	for err == nil {
		var page *metapb.CaptureReply
		if page, err = stream.Recv(); err == nil {
			all.Entries, all.TimeUnix = append(all.Entries, page.Entries...), page.TimeUnix
		}
	}
	if errors.Is(err, io.EOF) {
		return all, nil
	}
	return nil, err
}
