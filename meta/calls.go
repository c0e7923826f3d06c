package meta

import (
	"strings"

	"pstorage/meta/leader"
	"pstorage/meta/trust"
)

// callRow tells the interceptors how to treat a call. No column has a default. Only the roles apply
// to a stream.
type callRow struct {
	// roles may make the call. One of them is enough.
	roles trust.Roles
	// command is the field of fsmpb.Command that completes the call, or one of the constants below.
	// Clients get this column from requestid/methods.go, which go test -update generates.
	command string
	// replay answers a repeat of a call with a request ID.
	replay replayer
	// event describes a successful call for the event log.
	event describer
	// tenant admits the call of a confined API token.
	tenant leader.TenantCheck
}

// converges is the command of a call that takes any number of commands. Each of them leads towards
// the requested state, so a repeat continues where the first attempt stopped. The reply is recorded
// after the last one.
const converges = "reply"

// In place of a command, these give the reason why a call needs no request ID. Such a call carries
// no precondition either, so admin.If has no effect on it.
const (
	noID       = "no ID: "
	noChange   = noID + "it changes nothing"
	report     = noID + "a daemon reports its present state"
	inMemory   = noID + "it changes only the leader's memory"
	versioned  = noID + "it names an epoch, version or revision, and a repeat must be judged by the present one"
	idempotent = noID + "a repeat has the same outcome, or finds nothing left to do"
)

// unchecked is the tenant check of a call that adds nothing to a tenant's usage and cannot escape a
// restriction, or that the REST API does not make for confined tokens.
var unchecked leader.TenantCheck = leader.NoTenantCheck{}

// reads returns the row of a call that changes nothing and is not logged.
func reads(roles trust.Roles) callRow { return callRow{roles, noChange, noReplay, noEvent, unchecked} }

func (r callRow) hasRequestID() bool { return !strings.HasPrefix(r.command, noID) }

// byMethod indexes the rows of services by their gRPC methods, "/package.Service/Method".
func byMethod(services map[string]map[string]callRow) map[string]callRow {
	all := map[string]callRow{}
	for service, rows := range services {
		for name, row := range rows {
			all["/"+service+"/"+name] = row
		}
	}
	return all
}
