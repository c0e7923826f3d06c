package cs

import "errors"

// FailureDomain tells where a chunk server runs. Placement keeps the replicas of a chunk apart by
// it.
type FailureDomain struct {
	Host     string  // identity of the machine
	Location *string // room.row.rack; empty: unknown; nil: unchanged
}

// errDomainChanged ends an attachment, so that the next one reports the new failure domain.
var errDomainChanged = errors.New("the host's name or location has changed")

// failureDomain reads the server's failure domain. If it cannot be read, the last reported one
// still counts. One attachment at a time calls it.
func (s *Server) failureDomain() FailureDomain {
	if s.cfg.FailureDomain != nil {
		w, err := s.cfg.FailureDomain()
		if err == nil {
			s.domainError = ""
			return w
		}
		if text := err.Error(); text != s.domainError { // called every second: log each error once
			s.log.Warn("cannot read the host's location; keeping the previous one", "error", err)
			s.domainError = text
		}
	}
	if told := s.reportedDomain.Load(); told != nil {
		return *told
	}
	return FailureDomain{Host: s.id.Host}
}

// domainChanged reports whether the failure domain differs from the last reported one.
func (s *Server) domainChanged() bool {
	told, now := s.reportedDomain.Load(), s.failureDomain()
	return told.Host != now.Host || now.Location != nil && (told.Location == nil || *told.Location != *now.Location)
}
