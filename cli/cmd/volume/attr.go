package volume

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

func SetAttrCommand(env *cmdutil.Env) *cobra.Command {
	var below, inCluster bool
	cmd := &cobra.Command{
		Use: "set-attr [-R] [-p] NAME ATTRIBUTE=VALUE...", Short: "Set attributes of a volume or folder",
		Long: `Set attributes. What a folder has is inherited by everything in it that has not its own. NAME may be a path in a mount of the cluster.

  replicas=NORM[:MIN]        copies of the data; with fewer than MIN, writes wait (3 means 3:2)
  failure-domain=disk|host   what may hold one copy only
  chunk-size=1M...256M       of volumes created in a folder; fixed once a volume exists
  tier=0...3                 which chunk servers are preferred`,
		Example: "  pstorage -c pcs1 set-attr demo replicas=3:2\n  pstorage -c pcs1 set-attr / failure-domain=disk\n  pstorage set-attr -R /pstorage/pcs1/private replicas=3",
		Args: func(_ *cobra.Command, args []string) error {
			if len(withRoot(args)) < 2 {
				return cmdutil.Usagef("NAME and at least one ATTRIBUTE=VALUE are needed")
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return env.CompleteNames(true, true)(cmd, args, typed)
			}
			return cmdutil.CompleteAttributes(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			args = withRoot(args)
			attributes, err := cmdutil.ParseAttributes(args[1:])
			if err != nil {
				return err
			}
			path := nodePath(env, args[0], inCluster)
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				file, err := meta.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: path, Attributes: attributes})
				if err != nil {
					return env.Explain(args[0], err)
				}
				if below {
					if err := setBelow(cmd.Context(), env, meta, path, attributes); err != nil {
						return err
					}
				}
				WarnOfWaits(ctx, env, meta, file)
				return showAttributes(env, file, args[0], path)
			})
		},
	}
	cmd.Flags().BoolVarP(&below, "recursive", "R", false, "also for everything below that has attributes of its own")
	clusterPathFlag(cmd, &inCluster)
	return cmd
}

// clusterPathFlag adds -p.
func clusterPathFlag(cmd *cobra.Command, inCluster *bool) {
	cmd.Flags().BoolVarP(inCluster, "cluster-path", "p", false, "NAME is a path in the cluster, even if a mount has such a path too")
}

// withRoot completes the arguments of set-attr where the name of the root and the first attribute
// are one word: /failure-domain=rack.
func withRoot(args []string) []string {
	if len(args) > 0 && strings.HasPrefix(args[0], "/") && strings.Contains(args[0], "=") {
		return append([]string{"/", args[0][1:]}, args[1:]...)
	}
	return args
}

// setBelow sets attributes of everything below a folder that has others of its own, so that it does
// not inherit them. The chunk size of a volume is fixed.
func setBelow(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, path string, attributes *metapb.Attributes) error {
	return env.EachPage(ctx, meta, path, true, func(page []*metapb.FileInfo) error {
		ctx, cancel := context.WithTimeout(ctx, env.Timeout)
		defer cancel()
		return setPage(ctx, env, meta, path, page, attributes)
	})
}

func setPage(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, path string, page []*metapb.FileInfo, attributes *metapb.Attributes) error {
	for _, f := range page {
		set := proto.CloneOf(attributes)
		if !f.Directory {
			set.ChunkSize = 0
		}
		if f.Path == path || !differs(f.Own, set) {
			continue
		}
		if _, err := meta.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: f.Path, Attributes: set}); err != nil {
			return env.Explain(f.Path, err)
		}
	}
	return nil
}

// differs reports whether own attributes keep one of those set from being inherited.
func differs(own, set *metapb.Attributes) bool {
	return set.ReplicasNorm != 0 && own.GetReplicasNorm() != 0 && (own.ReplicasNorm != set.ReplicasNorm || own.ReplicasMin != set.ReplicasMin) ||
		set.FailureDomain != "" && own.GetFailureDomain() != "" && own.FailureDomain != set.FailureDomain ||
		set.ChunkSize != 0 && own.GetChunkSize() != 0 && own.ChunkSize != set.ChunkSize ||
		set.Tier != 0 && own.GetTier() != 0 && own.Tier != set.Tier
}

func GetAttrCommand(env *cmdutil.Env) *cobra.Command {
	var inCluster bool
	cmd := &cobra.Command{
		Use: "get-attr [-p] NAME", Short: "Show attributes of a volume or folder",
		Long:    "Show attributes of a volume or folder. NAME may be a path in a mount of the cluster.",
		Example: "  pstorage -c pcs1 get-attr demo\n  pstorage -c pcs1 get-attr /\n  pstorage get-attr /pstorage/pcs1",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := nodePath(env, args[0], inCluster)
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				file, err := meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
				if err != nil {
					return env.Explain(args[0], err)
				}
				return showAttributes(env, file, args[0], path)
			})
		},
	}
	clusterPathFlag(cmd, &inCluster)
	return cmd
}

// nodePath returns the cluster's path of a volume or folder that is named by that, or unless
// inCluster is set by its path in a mount.
func nodePath(env *cmdutil.Env, name string, inCluster bool) string {
	if !inCluster {
		if path, ok := host.InMount(env, name); ok {
			return path
		}
	}
	return namespacePath(name)
}

// namespacePath returns the path of a volume or folder. The root is allowed.
func namespacePath(name string) string { return "/" + strings.Trim(name, "/") }

// showAttributes shows a volume or folder. If it was named by its path in a mount, people see that.
func showAttributes(env *cmdutil.Env, file *metapb.FileInfo, name, path string) error {
	volume := views.NewVolume(file)
	return env.Show(volume, func(w io.Writer) error {
		if path != namespacePath(name) {
			volume.Name = strings.Trim(name, "/")
		}
		return print.VolumeAttributes(w, volume)
	})
}
