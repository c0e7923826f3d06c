package metapb

// ReasonUnanswered is the reason in a DropRequest for a server that does not answer its clients.
// Part of the protocol: the metadata servers are slower to take such a server back.
const ReasonUnanswered = "server does not answer"

// ReasonNotAdmitted is the reason in a DropRequest for a server that answers, but does not serve
// yet.
const ReasonNotAdmitted = "the chunk server is not admitted"

// ReasonIOError is the reason in a DropRequest for a replica that has failed a read or a write.
// Part of the protocol.
const ReasonIOError = "input/output error"

// ReasonSlow is the reason in a DropRequest for a server that answers, but keeps delaying writes.
// Part of the protocol: the metadata servers drop nothing if its load explains that.
const ReasonSlow = "server keeps delaying writes"

// MinStragglerPeers is how many replicas remain at least after a drop for ReasonSlow. Speed is not
// worth the last redundancy.
const MinStragglerPeers = 2
