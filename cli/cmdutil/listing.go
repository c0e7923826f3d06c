package cmdutil

import (
	"context"

	"pstorage/meta/metapb"
)

// listPage is how many entries one call lists.
const listPage = 2000

// EachPage lists a directory of any size page by page. Each page has the command's time limit.
func (env *Env) EachPage(ctx context.Context, meta metapb.MetaClient, path string, recursive bool, use func([]*metapb.FileInfo) error) error {
	for after := ""; ; {
		call, cancel := context.WithTimeout(ctx, env.Timeout)
		reply, err := meta.List(call, &metapb.ListRequest{Path: path, Recursive: recursive, Limit: listPage, After: after})
		cancel()
		if err != nil {
			return env.Explain(path, err)
		}
		if err := use(reply.Files); err != nil || !reply.More || len(reply.Files) == 0 {
			return err
		}
		after = reply.Files[len(reply.Files)-1].Path
	}
}
