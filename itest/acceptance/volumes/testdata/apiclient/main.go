// This program runs the main operations of the REST API through client.go, which the trial
// api-client generates from the served document.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"
)

var requests int

// want returns a response, or ends the program if it has another status.
func want[R interface{ StatusCode() int }](r R, err error) func(status int) R {
	return func(status int) R {
		if requests++; err != nil || r.StatusCode() != status {
			log.Fatalf("request %d: want %d, got %v, %s", requests, status, err, any(r))
		}
		return r
	}
}

func check(what string, ok bool) {
	if !ok {
		log.Fatalf("request %d: wrong %s", requests, what)
	}
}

func connect() *ClientWithResponses {
	roots := x509.NewCertPool()
	authority, err := os.ReadFile("ca.crt")
	check("certificate", err == nil && roots.AppendCertsFromPEM(authority))
	c, err := NewClientWithResponses(os.Args[1],
		WithHTTPClient(&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}),
		WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
			r.Header.Set("Authorization", "Bearer "+os.Getenv("API_TOKEN"))
			return nil
		}))
	check("URL", err == nil)
	return c
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c := connect()
	check("status", len(want(c.GetStatusWithResponse(ctx))(200).JSON200.MetadataServers) == 3)
	want(c.CreateDirectoryWithResponse(ctx, nil, CreateDirectoryRequest{Name: "d", Quota: new(int64(1 << 30))}))(201)

	key, request := &CreateVolumeParams{IdempotencyKey: new("k")}, CreateVolumeRequest{Name: "d/a", Size: 1 << 20, Labels: &map[string]string{"k": "v"}}
	first := want(c.CreateVolumeWithResponse(ctx, key, request))(201)
	id, etag := first.JSON201.Uuid, &ResizeVolumeParams{IfMatch: new(first.HTTPResponse.Header.Get("ETag"))}
	check("repeat", want(c.CreateVolumeWithResponse(ctx, key, request))(201).JSON201.Uuid == id)
	check("code", want(c.CreateVolumeWithResponse(ctx, nil, request))(409).ApplicationproblemJSONDefault.Code == "exists")
	snapshot := want(c.CreateSnapshotWithResponse(ctx, nil, CreateSnapshotRequest{Volume: id, Name: new("s")}))(201).JSON201.Uuid
	want(c.ResizeVolumeWithResponse(ctx, "d/a", etag, ResizeRequest{Size: 2 << 20}))(200)
	want(c.ResizeVolumeWithResponse(ctx, "d/a", etag, ResizeRequest{Size: 3 << 20}))(412)
	check("size", want(c.RollBackVolumeWithResponse(ctx, id, nil, RollbackRequest{Snapshot: "s"}))(200).JSON200.Size == 1<<20)

	want(c.CloneSnapshotWithResponse(ctx, "d/a@s", nil, CloneRequest{Name: "d/b"}))(201)
	for task := want(c.FlattenVolumeWithResponse(ctx, "d/b", nil))(202).JSON202; task.State != "succeeded"; {
		check("task", task.Finished == nil)
		time.Sleep(100 * time.Millisecond)
		task = want(c.GetTaskWithResponse(ctx, task.Id))(200).JSON200
	}
	check("source", want(c.RenameVolumeWithResponse(ctx, "d/b", nil, RenameRequest{Name: "d/c"}))(200).JSON200.CloneOf == nil)
	want(c.CreateExportWithResponse(ctx, nil, CreateExportRequest{Source: "d/c"}))(201)
	want(c.DeleteExportWithResponse(ctx, "d/c", nil))(204)

	page := want(c.ListVolumesWithResponse(ctx, &ListVolumesParams{Limit: new(int64(1))}))(200).JSON200
	check("page", want(c.ListVolumesWithResponse(ctx, &ListVolumesParams{After: page.Next}))(200).JSON200.Items[0].Name == "d/c")
	check("filter", len(want(c.ListVolumesWithResponse(ctx, &ListVolumesParams{Label: &[]string{"k", "k=v"}}))(200).JSON200.Items) == 1)
	check("capacity", *want(c.GetCapacityWithResponse(ctx, &GetCapacityParams{Directory: new("d")}))(200).JSON200.Available == 1<<30-2<<20)
	check("events", len(want(c.ListEventsWithResponse(ctx, &ListEventsParams{Since: new(time.Now().Add(-time.Hour))}))(200).JSON200.Items) > 0)

	want(c.DeleteSnapshotWithResponse(ctx, snapshot, &DeleteSnapshotParams{Defer: new(true)}))(204)
	want(c.DeleteVolumeWithResponse(ctx, id, nil))(204)
	want(c.GetVolumeWithResponse(ctx, id))(404)
	fmt.Printf("sent %d requests, and got the expected responses\n", requests)
}
