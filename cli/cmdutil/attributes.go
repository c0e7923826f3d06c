package cmdutil

import (
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/meta/metapb"
	"pstorage/meta/topology"
)

// Limits of attributes, to report errors early and clearly. The metadata servers check the
// attributes too.
const (
	maxReplicas  = 64
	maxTier      = 3
	minChunkSize = 1 << 20
	maxChunkSize = 256 << 20
)

// ParseAttributes parses NAME=VALUE arguments.
func ParseAttributes(pairs []string) (*metapb.Attributes, error) {
	attributes := &metapb.Attributes{}
	for _, pair := range pairs {
		name, value, ok := strings.Cut(strings.TrimPrefix(pair, "/"), "=")
		if !ok {
			return nil, Usagef("%q is not NAME=VALUE (example: replicas=3:2)", pair)
		}
		if err := setAttribute(attributes, name, value); err != nil {
			return nil, err
		}
	}
	return attributes, nil
}

func setAttribute(attributes *metapb.Attributes, name, value string) (err error) {
	switch name {
	case "replicas":
		attributes.ReplicasNorm, attributes.ReplicasMin, err = ParseReplicas(value)
	case "failure-domain":
		attributes.FailureDomain, err = parseDomain(value)
	case "chunk-size":
		attributes.ChunkSize, err = ParseChunkSize(value)
	case "tier":
		attributes.Tier, err = ParseTier(value)
	default:
		err = Usagef("there is no attribute %q; there are replicas, failure-domain, chunk-size and tier", name)
	}
	return err
}

// ParseReplicas parses NORM or NORM:MIN. The default of MIN is half of NORM, rounded up: 1:1, 2:1,
// 3:2, 4:2, 5:3.
func ParseReplicas(value string) (norm, least uint32, err error) {
	first, second, both := strings.Cut(value, ":")
	n, err := strconv.ParseUint(first, 10, 32)
	if err != nil || n < 1 || n > maxReplicas {
		return 0, 0, Usagef("replicas=%s: must be NORM or NORM:MIN, NORM 1 to %d (example: 3:2)", value, maxReplicas)
	}
	m := (n + 1) / 2
	if both {
		if m, err = strconv.ParseUint(second, 10, 32); err != nil || m < 1 || m > n {
			return 0, 0, Usagef("replicas=%s: MIN must be between 1 and NORM (example: 3:2)", value)
		}
	}
	return uint32(n), uint32(m), nil
}

func parseDomain(value string) (string, error) {
	if slices.Contains(topology.Domains, value) {
		return value, nil
	}
	return "", Usagef("failure-domain=%s: must be one of %s", value, strings.Join(topology.Domains, ", "))
}

func ParseChunkSize(value string) (uint64, error) {
	n, err := size.Parse(value)
	if err != nil {
		return 0, Coded(ExitUsage, err)
	}
	if n < minChunkSize || n > maxChunkSize || bits.OnesCount64(n) != 1 {
		return 0, Usagef("chunk size %s: must be a power of two from 1M to 256M", value)
	}
	return n, nil
}

// ParseTier returns a tier as it is sent to the metadata servers: plus one, since zero means
// inherited.
func ParseTier(value string) (uint32, error) {
	n, err := strconv.ParseUint(value, 10, 32)
	if err != nil || n > maxTier {
		return 0, Usagef("tier=%s: must be 0 to %d", value, maxTier)
	}
	return uint32(n) + 1, nil
}

// VolumeOptions are the attributes that create has as flags.
type VolumeOptions struct{ Replicas, Domain, chunkSize, Tier string }

func (o *VolumeOptions) Flags(cmd *cobra.Command) {
	o.InheritedFlags(cmd)
	cmd.Flags().StringVar(&o.chunkSize, "chunk-size", "", "size of the pieces, 1M to 256M")
}

// InheritedFlags adds the flags that clone has too.
func (o *VolumeOptions) InheritedFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.Replicas, "replicas", "", "copies of the data, `NORM[:MIN]`; with fewer than MIN, writes wait")
	cmd.Flags().StringVar(&o.Domain, "failure-domain", "", "what may hold one copy only: disk, host, rack, row or room")
	cmd.Flags().StringVar(&o.Tier, "tier", "", "storage tier, 0 to 3")
	_ = cmd.RegisterFlagCompletionFunc("failure-domain", cobra.FixedCompletions(topology.Domains, cobra.ShellCompDirectiveNoFileComp))
}

func (o *VolumeOptions) Attributes() (*metapb.Attributes, error) {
	var pairs []string
	for _, option := range [][2]string{{"replicas", o.Replicas}, {"failure-domain", o.Domain}, {"chunk-size", o.chunkSize}, {"tier", o.Tier}} {
		if option[1] != "" {
			pairs = append(pairs, option[0]+"="+option[1])
		}
	}
	return ParseAttributes(pairs)
}
