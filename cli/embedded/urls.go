package embedded

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/target/iscsi"
	"pstorage/target/nbd"
)

// URLs returns a line for each front end and each volume that it serves, with the address for
// clients.
func (c *Cluster) URLs(ctx context.Context) (lines []string, err error) {
	if addresses := c.targets.NBD(); len(addresses) > 0 {
		exports, err := c.exports.Served(ctx)
		if err != nil {
			return nil, err
		}
		for _, export := range exports {
			for _, address := range addresses {
				lines = append(lines, NBD(address, export.Name, c.config.NBDTLS))
			}
		}
	}
	served, err := c.targets.ISCSIVolumes(ctx)
	if err != nil {
		return nil, err
	}
	volumes := views.Map(served, func(v block.VolumeInfo) string { return v.Name })
	names := iscsi.TargetNames(volumes)
	for _, volume := range volumes {
		if name := names[volume]; name != "" {
			lines = append(lines, ISCSI(c.targets.ISCSI(), name)...)
		}
	}
	return lines, nil
}

// ISCSI returns the URLs of a volume's target at these portals.
func ISCSI(portals []string, target string) (urls []string) {
	return views.Map(portals, func(portal string) string { return fmt.Sprintf("iscsi://%s/%s/1", portal, target) })
}

// NBD returns the URI of an export.
func NBD(address, name string, t nbd.TLS) string {
	scheme := "nbd"
	if t.Mode == nbd.TLSRequire {
		scheme = "nbds"
	}
	if path, ok := strings.CutPrefix(address, "unix:"); ok {
		return (&url.URL{Scheme: scheme + "+unix", Path: "/" + name, RawQuery: url.Values{"socket": {path}}.Encode()}).String()
	}
	return (&url.URL{Scheme: scheme, Host: address, Path: "/" + name}).String()
}
