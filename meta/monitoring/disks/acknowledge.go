package disks

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// identity names a disk across reboots, which can change its device name.
func identity(host string, d *metapb.Disk) string {
	return strings.Join([]string{host, d.Model, cmp.Or(d.Serial, d.Name)}, "\n")
}

// measure splits a finding such as "8 pending sectors" into its subject and its figure. Daemons of
// all versions begin a finding with its figure, if it has one.
func measure(finding string) (subject string, figure uint64) {
	subject = strings.TrimLeft(finding, "0123456789")
	figure, _ = strconv.ParseUint(finding[:len(finding)-len(subject)], 10, 64) // 0 without digits
	return strings.TrimSuffix(subject, "s"), figure
}

// covers reports whether a finding is no worse than one of the accepted ones.
func covers(accepted []string, finding string) bool {
	subject, figure := measure(finding)
	return slices.ContainsFunc(accepted, func(a string) bool {
		s, limit := measure(a)
		return s == subject && figure <= limit
	})
}

func isAcknowledged(v *fsm.View, d *metapb.Disk) bool {
	if v == nil || d.Smart.GetState() != metapb.Smart_WARN {
		return false
	}
	w := fsm.AcknowledgedWarning(v, identity(d.Host, d))
	return w != nil && !slices.ContainsFunc(d.Smart.Findings, func(f string) bool { return !covers(w.Findings, f) })
}

// Describe is List with Disk.Acknowledged set.
func (r *Registry) Describe(v *fsm.View) []*metapb.Disk {
	all := slices.Clone(r.List())
	for i, d := range all {
		if isAcknowledged(v, d) {
			all[i] = proto.CloneOf(d)
			all[i].Acknowledged = true
		}
	}
	return all
}

// Acknowledgment returns the disk that a request names, and the record of its present findings.
func (r *Registry) Acknowledgment(in *metapb.AcknowledgeDiskRequest) (*metapb.Disk, *fsmpb.DiskWarning, error) {
	name := strings.TrimPrefix(in.Disk, "/dev/")
	found := slices.DeleteFunc(slices.Clone(r.List()), func(d *metapb.Disk) bool {
		return name == "" || d.Host != in.Host || d.Name != name && d.Serial != name
	})
	switch {
	case len(found) == 0:
		return nil, nil, status.Errorf(codes.NotFound, "host %s reports no disk %s; run \"pstorage disk list\" to list the disks", in.Host, in.Disk)
	case len(found) > 1:
		return nil, nil, status.Errorf(codes.FailedPrecondition, "%s matches several disks of host %s; specify a unique device name or serial number",
			in.Disk, in.Host)
	}
	d := found[0]
	switch d.Smart.GetState() {
	case metapb.Smart_WARN:
		return d, &fsmpb.DiskWarning{Disk: identity(d.Host, d), Findings: d.Smart.Findings, Checked: d.Smart.CheckedUnix}, nil
	case metapb.Smart_FAILING:
		return nil, nil, status.Errorf(codes.FailedPrecondition, "disk %s:%s is failing, which cannot be acknowledged; %s", d.Host, d.Name, replacement(d))
	}
	return nil, nil, status.Errorf(codes.FailedPrecondition, "disk %s:%s has no S.M.A.R.T. warning", d.Host, d.Name)
}

// Improvements returns new records for the acknowledged disks whose figures have fallen, so that a
// finding that has cleared is reported when it returns.
func Improvements(v *fsm.View, in *metapb.ReportDisksRequest) (all []*fsmpb.DiskWarning) {
	for _, d := range in.Disks {
		w := fsm.AcknowledgedWarning(v, identity(printable(in.Host), d))
		if w == nil || d.Smart.GetError() != "" || d.Smart.GetCheckedUnix() <= w.Checked {
			continue
		}
		var left []string
		for _, f := range w.Findings {
			if covers(d.Smart.Findings, f) {
				left = append(left, f)
			}
		}
		if len(left) == len(w.Findings) {
			continue
		}
		for _, f := range d.Smart.Findings {
			if covers(w.Findings, f) && !covers(left, f) {
				left = append(left, f)
			}
		}
		all = append(all, &fsmpb.DiskWarning{Disk: w.Disk, Findings: left, Checked: d.Smart.CheckedUnix, Improved: true})
	}
	return all
}
