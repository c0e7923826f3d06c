package meta

import (
	"fmt"
	"go/format"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"pstorage/meta/fsm/fsmpb"
)

// servedMethods returns the methods that a server registers, by their gRPC names.
func servedMethods() map[string]protoreflect.MethodDescriptor {
	s := &Server{grpc: grpc.NewServer()}
	defer s.grpc.Stop()
	s.registerServices()
	all := map[string]protoreflect.MethodDescriptor{}
	for service, info := range s.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			d := sure(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service + "." + m.Name)))
			all["/"+service+"/"+m.Name] = d.(protoreflect.MethodDescriptor)
		}
	}
	return all
}

func sameFunc(a, b any) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }

// faultOfRow returns what is undecided or contradictory in the row of a method, or "".
func faultOfRow(row callRow, m protoreflect.MethodDescriptor) string {
	commands := (&fsmpb.Command{}).ProtoReflect().Descriptor().Oneofs().Get(0).Fields()
	stream := m.IsStreamingClient() || m.IsStreamingServer()
	switch {
	case row.roles == 0 || row.command == "" || row.replay == nil || row.event == nil || row.tenant == nil:
		return "a column is undecided"
	case row.hasRequestID() && commands.ByName(protoreflect.Name(row.command)) == nil:
		return "fsmpb.Command has no field " + row.command
	case row.hasRequestID() == sameFunc(row.replay, noReplay):
		return "noReplay is for the calls without a request ID, and only for those"
	case (row.command == converges) != sameFunc(row.replay, storedReply):
		return "storedReply is for the calls that converge, and only for those"
	case sameFunc(row.replay, emptyReply) && m.Output().Fields().Len() > 0:
		return "emptyReply would omit the fields of the reply"
	case stream && (row.hasRequestID() || !sameFunc(row.event, noEvent) || row.tenant != unchecked):
		return "a stream can have no request ID, event or tenant check"
	}
	return ""
}

func TestEveryCallHasACompleteRow(t *testing.T) {
	served := servedMethods()
	for method, m := range served {
		if row, found := callTable[method]; !found {
			t.Errorf("%s has no row in calls_table.go", method)
		} else if fault := faultOfRow(row, m); fault != "" {
			t.Errorf("%s: %s", method, fault)
		}
	}
	for method := range callTable {
		if served[method] == nil {
			t.Errorf("%s has a row, but is not served", method)
		}
	}
}

func TestAFaultyRowIsSeen(t *testing.T) {
	const method = "/pstorage.meta.v1.Meta/Resize"
	m := servedMethods()[method]
	for name, spoil := range map[string]func(*callRow){
		"no roles":        func(r *callRow) { r.roles = 0 },
		"no command":      func(r *callRow) { r.command = "" },
		"no replay":       func(r *callRow) { r.replay = nil },
		"no event":        func(r *callRow) { r.event = nil },
		"no tenant check": func(r *callRow) { r.tenant = nil },
		"unknown command": func(r *callRow) { r.command = "shrink" },
		"ID, no replay":   func(r *callRow) { r.replay = noReplay },
		"replay, no ID":   func(r *callRow) { r.command = idempotent },
		"reply not kept":  func(r *callRow) { r.replay = storedReply },
		"reply not empty": func(r *callRow) { r.replay = emptyReply },
	} {
		row := callTable[method]
		if spoil(&row); faultOfRow(row, m) == "" {
			t.Errorf("%s: no fault found", name)
		}
	}
}

// The functions in a row panic if they are for another type of request.
func TestEveryRowFitsItsRequest(t *testing.T) {
	s := start(t, Config{Dir: create(t)})
	leads(t, s)
	for method, m := range servedMethods() {
		row := callTable[method]
		if faultOfRow(row, m) != "" {
			continue // TestEveryCallHasACompleteRow reports it
		}
		func() {
			defer func() {
				if r := recover(); r != nil {
					t.Errorf("%s: %v", method, r)
				}
			}()
			req := sure(protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())).New().Interface()
			row.event(s, req)
			row.tenant.Exclusive(req)
		}()
	}
}

// Clients cannot import this package, so they get a generated list of the calls with request IDs.
func TestTheListOfClientsIsCurrent(t *testing.T) {
	const path = "raft/requestid/methods.go"
	var text strings.Builder
	text.WriteString("// Code generated from meta/calls_table.go by go test -update. DO NOT EDIT.\n\npackage requestid\n\n")
	text.WriteString("// converging has the methods that carry a request ID, and whether each takes several commands.\n")
	text.WriteString("var converging = map[string]bool{\n")
	for _, method := range slices.Sorted(maps.Keys(callTable)) {
		if row := callTable[method]; row.hasRequestID() {
			fmt.Fprintf(&text, "%q: %t,\n", method, row.command == converges)
		}
	}
	want := sure(format.Source([]byte(text.String() + "}\n")))
	if *update {
		if err := os.WriteFile(path, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if string(sure(os.ReadFile(path))) != string(want) {
		t.Errorf("%s is stale; run go test ./meta -run %s -update", path, t.Name())
	}
}
