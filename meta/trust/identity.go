package trust

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/google/uuid"
)

// scheme begins what certificates say about a node. Part of the format.
const scheme = "pstorage"

// Identity is who a node is.
type Identity struct {
	Cluster uuid.UUID
	Node    uuid.UUID
	Roles   Roles
	// Generation is that of the cluster's authorities which the node got with its certificate.
	Generation uint64

	Machine     string // its name, for people
	ClusterName string // the same
}

// String names the node for people.
func (id Identity) String() string { return fmt.Sprintf("host %q (%v)", id.Machine, id.Node) }

// MetadataServerNode returns the node identity of a metadata server. Part of the format.
func MetadataServerNode(cluster uuid.UUID, number uint64) uuid.UUID {
	return uuid.NewSHA1(cluster, fmt.Appendf(nil, "metadata server %d", number))
}

// isMetadataServer tells a metadata server from a machine with the role metadata. The leader gives
// machines random UUIDs (version 4), whereas MetadataServerNode is name-based (version 5).
func (id Identity) isMetadataServer() bool { return id.Roles == Metadata && id.Node.Version() == 5 }

func (id Identity) uri() *url.URL {
	uri := &url.URL{Scheme: scheme, Host: id.Cluster.String(), Path: "/" + id.Node.String(), RawQuery: "roles=" + id.Roles.String()}
	if id.Generation > 0 {
		uri.RawQuery += "&generation=" + strconv.FormatUint(id.Generation, 10)
	}
	return uri
}

func (id Identity) subject() pkix.Name {
	return pkix.Name{CommonName: id.Machine, Organization: []string{id.ClusterName}, OrganizationalUnit: id.Roles.names()}
}

// IdentityOf reads who a certificate is for; not whether that is to be believed.
func IdentityOf(c *x509.Certificate) (id Identity, err error) {
	if c.IsCA || len(c.URIs) != 1 || c.URIs[0].Scheme != scheme {
		return id, fmt.Errorf("the certificate of %q does not identify a node: %w", c.Subject, ErrForeign)
	}
	uri := c.URIs[0]
	cluster, clusterErr := parseID(uri.Host)
	node, nodeErr := parseID(strings.TrimPrefix(uri.Path, "/"))
	if clusterErr != nil || nodeErr != nil {
		return id, fmt.Errorf("the certificate of %q does not identify a node: %w", c.Subject, ErrForeign)
	}
	id = Identity{Cluster: cluster, Node: node, Machine: c.Subject.CommonName}
	if len(c.Subject.Organization) > 0 {
		id.ClusterName = c.Subject.Organization[0]
	}
	id.Generation, _ = strconv.ParseUint(uri.Query().Get("generation"), 10, 64) // none: 0
	for name := range strings.SplitSeq(uri.Query().Get("roles"), ",") {
		id.Roles |= roleOf(name)
	}
	return id, nil
}

// parseID reads a UUID in the one form that is written. Nobody has the one of zeros.
func parseID(text string) (uuid.UUID, error) {
	id, err := uuid.Parse(text)
	if err != nil || id.String() != text || id == uuid.Nil {
		return uuid.Nil, ErrForeign
	}
	return id, nil
}
