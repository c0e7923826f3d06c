package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/invite"
	"pstorage/internal/english"
	"pstorage/meta/chunks/topology"
)

// summary is the result of init and join: what the cluster can do now.
type summary struct {
	Cluster         string `json:"cluster"`
	StorageHosts    int    `json:"storage_hosts"`
	MetadataServers int    `json:"metadata_servers"`
	Voters          int    `json:"metadata_voters"`
	// The default attributes, and the number of failure domains that have disks.
	Replicas    int    `json:"replicas_norm"`
	MinReplicas int    `json:"replicas_min"`
	Domain      string `json:"failure_domain"`
	Domains     int    `json:"failure_domains"`

	Join *invite.Invitation `json:"join,omitempty"`

	votersDown int
	degraded   bool // existing data lacks replicas
}

func summarize(ctx context.Context, env *cmdutil.Env) (summary, error) {
	status, err := env.Admin().Status(ctx, 0)
	if err != nil {
		return summary{}, err
	}
	root, err := env.Admin().Volume(ctx, "/")
	var places []topology.Place
	for _, s := range status.CS {
		if s.Status != "dropped" && !s.Releasing {
			places = append(places, topology.Place{Server: s.ID, Host: s.Host, Location: s.Location})
		}
	}
	down := slices.DeleteFunc(slices.Clone(status.MDS), func(m views.MDS) bool { return m.Status != "unavail" })
	return summary{Cluster: env.Cluster, StorageHosts: topology.Spread(topology.Host, places), MetadataServers: len(status.MDS),
		Voters: voters(status.MDS), Replicas: int(root.ReplicasNorm), MinReplicas: int(root.ReplicasMin),
		Domain: root.FailureDomain, Domains: topology.Spread(root.FailureDomain, places),
		votersDown: voters(down), degraded: status.Chunks.Healthy < status.Chunks.Total}, err
}

// report prints the summary, with the command for further hosts if there is an invitation.
func report(ctx context.Context, env *cmdutil.Env, invitation *invite.Invitation) error {
	s, err := summarize(ctx, env)
	text := s.String()
	if s.Join = invitation; invitation != nil {
		text += "\n\n" + invitation.Instructions()
	}
	return env.Result(s, err, "%s", text)
}

func (s summary) String() string {
	lines := []string{
		fmt.Sprintf("Cluster %s has %s and %s.", s.Cluster, english.Count(s.StorageHosts, "storage host"), english.Count(s.MetadataServers, "metadata server")),
		s.data(), s.quorum(),
	}
	if s.needsTwoHostReplicas() && s.Domains == 2 && s.Voters >= wantedServers {
		lines = append(lines, `For two storage hosts and a witness, run "pstorage set-attr / replicas=2:1".`)
	}
	if s.Replicas == 2 && s.Domains > 2 {
		lines = append(lines, `To keep three replicas, run "pstorage set-attr / replicas=3:2".`)
	}
	return strings.Join(lines, "\n")
}

func (s summary) needsTwoHostReplicas() bool {
	return s.Replicas == 3 && s.MinReplicas == 2 && s.Domain == topology.Host && s.Domains < 3
}

// data says whether volumes can be written, and what protects them.
func (s summary) data() string {
	have := min(s.Domains, s.Replicas)
	replicas := english.Count(have, "replica")
	if have < s.Replicas {
		replicas = fmt.Sprintf("%d of %d replicas", have, s.Replicas)
	}
	switch {
	case have < s.MinReplicas:
		return fmt.Sprintf("Volumes cannot be written yet, because writes need disks on %s.", english.Count(s.MinReplicas, s.Domain))
	case have == 1:
		return fmt.Sprintf("Volumes can be written and get %s, so a failed disk loses data.", replicas)
	case s.degraded:
		return fmt.Sprintf(`Volumes can be written and get %s. Existing data may have fewer; see "pstorage stat".`, replicas)
	case s.Domains == s.MinReplicas:
		return fmt.Sprintf("Volumes can be written and get %s. A failed %s loses no data, but blocks writes.", replicas, s.Domain)
	}
	return fmt.Sprintf("Volumes can be written and get %s. A failed %s loses no data.", replicas, s.Domain)
}

// quorum says which failures the metadata servers tolerate.
func (s summary) quorum() string {
	switch {
	case s.votersDown > 0 && s.Voters-s.votersDown-1 <= s.Voters/2:
		return `The metadata servers tolerate no failure until those that are down return; see "pstorage stat".`
	case s.Voters >= wantedServers && s.MetadataServers > s.Voters:
		return fmt.Sprintf("The metadata servers tolerate the failure of any one host. %d vote, and the others stand by.", s.Voters)
	case s.Voters >= wantedServers:
		return "The metadata servers tolerate the failure of any one host."
	case s.MetadataServers >= wantedServers:
		return `The metadata servers tolerate no failure until all of them have joined; see "pstorage stat".`
	case s.MetadataServers == 1:
		return "The metadata has no replica yet, and the cluster stops if its host fails."
	case s.StorageHosts >= wantedServers:
		return `The metadata servers tolerate no failure; run "pstorage join" on a host that has none.`
	case s.Voters == 1:
		return "Until a third host or a witness joins, the cluster stops if the first host fails."
	}
	return "Until a third host or a witness joins, the cluster stops if either metadata server fails."
}
