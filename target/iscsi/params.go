package iscsi

import (
	"slices"
	"strconv"
	"strings"
)

// Limits that this target offers.
const (
	ourSegment    = 256 << 10 // MaxRecvDataSegmentLength: the longest data segment accepted
	ourBurst      = 1 << 20   // MaxBurstLength
	ourFirstBurst = 64 << 10  // FirstBurstLength: unsolicited data, which may come before there is memory for the command
	loginSegment  = 8192      // the limit before it is negotiated, both ways
	minSegment    = 512
	maxSegment    = 1<<24 - 1
)

// params of a session, as negotiated; they begin with the defaults of RFC 7143, 13.
type params struct {
	initialR2T    bool
	immediateData bool
	maxBurst      int
	firstBurst    int
	maxSend       int // the initiator's MaxRecvDataSegmentLength
	maxR2T        int

	framing
}

func defaultParams() params {
	return params{initialR2T: true, immediateData: true, maxBurst: 262144, firstBurst: 65536, maxSend: loginSegment, maxR2T: 1}
}

const (
	yes           = "Yes"
	no            = "No"
	none          = "None"
	crc32c        = "CRC32C"
	reject        = "Reject"
	irrelevant    = "Irrelevant"
	notUnderstood = "NotUnderstood"
)

// negotiate answers one operational key. It returns "" for a declaration, which has no answer.
func (p *params) negotiate(key, value string) string {
	switch key {
	case "HeaderDigest":
		return digest(value, &p.headerDigest)
	case "DataDigest":
		return digest(value, &p.dataDigest)
	case "TaskReporting":
		return choose(value, "RFC3720")
	case "InitialR2T":
		return boolean(value, &p.initialR2T, func(v bool) bool { return v })
	case "ImmediateData":
		return boolean(value, &p.immediateData, func(v bool) bool { return v })
	case "DataPDUInOrder", "DataSequenceInOrder":
		return boolean(value, new(bool), func(bool) bool { return true })
	case "IFMarker", "OFMarker":
		return boolean(value, new(bool), func(bool) bool { return false })
	case "IFMarkInt", "OFMarkInt":
		return irrelevant
	case "MaxRecvDataSegmentLength":
		return p.declareSegment(value)
	case "MaxBurstLength":
		return number(value, minSegment, maxSegment, ourBurst, &p.maxBurst)
	case "FirstBurstLength":
		return number(value, minSegment, maxSegment, ourFirstBurst, &p.firstBurst)
	case "MaxOutstandingR2T":
		return number(value, 1, 65535, 1, &p.maxR2T)
	case "MaxConnections":
		return number(value, 1, 65535, 1, new(int))
	case "ErrorRecoveryLevel":
		return number(value, 0, 2, 0, new(int))
	case "DefaultTime2Retain":
		return number(value, 0, 3600, 0, new(int))
	case "DefaultTime2Wait":
		return largest(value, 0, 3600)
	case "iSCSIProtocolLevel":
		return number(value, 0, 31, 1, new(int))
	}
	return notUnderstood
}

// choose picks want from a list of values.
func choose(list, want string) string {
	if slices.Contains(strings.Split(list, ","), want) {
		return want
	}
	return reject
}

// digest takes the first value of the initiator's list that is supported.
func digest(list string, on *bool) string {
	for v := range strings.SplitSeq(list, ",") {
		if v == crc32c || v == none {
			*on = v == crc32c
			return v
		}
	}
	return reject
}

// boolean applies the key's rule to the initiator's offer, and sets v to the result.
func boolean(value string, v *bool, rule func(bool) bool) string {
	if value != yes && value != no {
		return reject
	}
	*v = rule(value == yes)
	if *v {
		return yes
	}
	return no
}

// number sets v to the smaller of the offer and ours.
func number(value string, low, high, ours int, v *int) string {
	n, ok := parseNumber(value)
	if !ok || n < uint64(low) || n > uint64(high) {
		return reject
	}
	*v = min(int(n), ours)
	return strconv.Itoa(*v)
}

// largest answers a key whose result is the larger value, where ours is the smallest allowed.
func largest(value string, low, high int) string {
	n, ok := parseNumber(value)
	if !ok || n < uint64(low) || n > uint64(high) {
		return reject
	}
	return strconv.FormatUint(n, 10)
}

func (p *params) declareSegment(value string) string {
	n, ok := parseNumber(value)
	if !ok || n < minSegment || n > maxSegment {
		return reject
	}
	p.maxSend = int(n)
	return ""
}

// settle makes the values consistent after the negotiation. Keys that were not negotiated have
// their defaults. So a limit of this target on unsolicited data applies only if the initiator was
// told.
func (p *params) settle() {
	p.maxSend = max(p.maxSend&^3, minSegment)
	p.maxBurst &^= 3 // so that padding does not cover the data that follows
	p.firstBurst = min(p.firstBurst, p.maxBurst)
}
