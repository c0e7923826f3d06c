// Package packaging has all that is installed beside the program, and installs it: for make
// install, and into the tree of which make packages builds the deb and the rpm.
//
//	systemd   units
//	etc       configuration files as a new host gets them
//	modprobe  sysusers and udev: files for the system's directories of these names
//	topics    help that belongs to no command
//	scripts   what the package managers run; nfpm.yaml describes the packages
package packaging

import (
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/manual"
)

//go:embed systemd etc modprobe sysusers udev topics
var embedded embed.FS

// Group is the system group whose members may use a cluster's commands without being root.
const Group = "pstorage"

// Generator is the name under which systemd runs the program to learn of the host's chunk servers.
const Generator = "pstorage-generator"

// directories says where the embedded directories are installed, below the prefix.
var folders = map[string]string{
	"systemd": "lib/systemd/system", "etc": "share/pstorage/etc", "modprobe": "lib/modprobe.d", "sysusers": "lib/sysusers.d",
	"udev": "lib/udev/rules.d",
}

// Settings returns daemons.env as a new host gets it.
func Settings() string { return read("etc/daemons.env") }

// Topic returns the text of a help topic.
func Topic(name string) string { return read("topics/" + name + ".txt") }

func read(name string) string {
	text, _ := embedded.ReadFile(name) // tests see to it that the callers' names exist
	return string(text)
}

// Program describes what is to be installed.
type Program struct {
	Commands *cobra.Command
	// Names are the program's other names, with the commands that they stand for. Those that begin
	// with "mount." are helpers of mount(8).
	Names   map[string]*cobra.Command
	Edition manual.Edition
	Prefix  string // absolute; the program itself is PREFIX/bin/pstorage
	Helpers string // absolute; where mount(8) looks for its helpers
}

// File is a file that is installed.
type File struct {
	Path    string // absolute
	Content []byte
	Link    string // if not empty, it is a symbolic link to this path
}

// Files returns all files but the program itself and the configuration, sorted by path.
func (p Program) Files() ([]File, error) {
	completions, err := p.completions()
	files := slices.Concat(p.embedded(), p.links(), p.pages(), completions)
	slices.SortFunc(files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
	return files, err
}

func (p Program) at(parts ...string) string { return path.Join(p.Prefix, path.Join(parts...)) }

func (p Program) embedded() (files []File) {
	for from, to := range folders {
		_ = fs.WalkDir(embedded, from, func(name string, e fs.DirEntry, _ error) error { // embedded files have no errors
			if !e.IsDir() {
				text := strings.ReplaceAll(read(name), "/usr/local/bin/", p.at("bin")+"/")
				files = append(files, File{Path: p.at(to, strings.TrimPrefix(name, from)), Content: []byte(text)})
			}
			return nil
		})
	}
	// The guide's service for high availability: the front ends' daemon does its work.
	return append(files, File{Path: p.at(folders["systemd"], "shamand.service"), Link: "pstorage-targetd.service"})
}

func (p Program) links() []File {
	program := p.at("bin", p.Commands.Name())
	files := []File{
		p.link(p.at("lib/systemd/system-generators", Generator), program),
		p.link(p.at("libexec/pstorage/prepare_pstorage_drive"), program), // where the guide has it
	}
	for name := range p.Names {
		if isHelper(name) {
			files = append(files, p.link(path.Join(p.Helpers, name), program))
		} else {
			files = append(files, p.link(p.at("bin", name), program))
		}
	}
	return files
}

func isHelper(name string) bool { return strings.HasPrefix(name, "mount.") }

// link returns a link that is relative if it stays below the prefix.
func (p Program) link(name, target string) File {
	if relative, err := filepath.Rel(path.Dir(name), target); err == nil && strings.HasPrefix(name, p.at()+"/") {
		target = relative
	}
	return File{Path: name, Link: target}
}

// pages returns the manual. Each name of the program leads to the page of its command.
func (p Program) pages() (files []File) {
	at := func(name string, section int) string {
		return p.at("share/man", fmt.Sprintf("man%d/%s.%[1]d.gz", section, name))
	}
	written := map[string]bool{}
	for _, page := range manual.Pages(p.Commands, p.Edition) {
		files = append(files, File{Path: at(page.Name, page.Section), Content: compress(page.Text)})
		written[page.Name] = true
	}
	for name, command := range p.Names {
		for !written[manual.Name(command)] { // it is hidden
			command = command.Parent()
		}
		switch page := at(manual.Name(command), 1); {
		case isHelper(name):
			files = append(files, p.link(at(name, 8), page))
		case !written[name]:
			files = append(files, p.link(at(name, 1), page))
		}
	}
	return files
}

func compress(text string) []byte {
	var packed bytes.Buffer // takes all, so that nothing here can fail
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return packed.Bytes()
}

// completions returns the scripts for the shells. Bash completes the program's other names, too.
func (p Program) completions() ([]File, error) {
	var bash, zsh, fish bytes.Buffer
	err := errors.Join(p.Commands.GenBashCompletionV2(&bash, true), p.Commands.GenZshCompletion(&zsh), p.Commands.GenFishCompletion(&fish, true))
	program := p.Commands.Name()
	var files []File
	for _, name := range slices.Sorted(maps.Keys(p.Names)) {
		if !isHelper(name) {
			fmt.Fprintf(&bash, "complete -o default -F __start_%s %s\n", program, name)
			files = append(files, File{Path: p.at("share/bash-completion/completions", name), Link: program})
		}
	}
	return append(files,
		File{Path: p.at("share/bash-completion/completions", program), Content: bash.Bytes()},
		File{Path: p.at("share/zsh/site-functions", "_"+program), Content: zsh.Bytes()},
		File{Path: p.at("share/fish/vendor_completions.d", program+".fish"), Content: fish.Bytes()}), err
}

// Install writes files below a root. It replaces those that exist, and never writes through a link.
func Install(root string, files []File) error {
	for _, f := range files {
		name := filepath.Join(root, f.Path)
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), remove(name))
		switch {
		case err != nil:
		case f.Link != "":
			err = os.Symlink(f.Link, name)
		default:
			err = os.WriteFile(name, f.Content, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Uninstall removes files below a root. It leaves a link that leads elsewhere, since it belongs to
// another installation.
func Uninstall(root string, files []File) error {
	for _, f := range files {
		name := filepath.Join(root, f.Path)
		if target, _ := os.Readlink(name); target == f.Link {
			if err := remove(name); err != nil {
				return err
			}
		}
	}
	return nil
}

func remove(name string) error {
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
