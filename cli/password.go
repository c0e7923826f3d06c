package cli

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"pstorage/meta/smallfile"
)

const (
	// maxPassword is the length of the longest password, in bytes.
	maxPassword = 1024
	// maxPasswordFile allows for UTF-16 and trailing blank lines.
	maxPasswordFile = 4 * maxPassword
)

// passwords are the readings of one password that a user gave. The first is for a new cluster.
type passwords []string

// try calls attempt with each reading in turn, until one is not refused as wrong.
func (p passwords) try(attempt func(password string) error, wrong func(error) bool) (err error) {
	for _, password := range p {
		if err = attempt(password); !wrong(err) {
			break
		}
	}
	return err
}

// password reads a password from a file or, if ask is set, from the terminal, twice for a new one.
// Otherwise it returns the empty one.
func (a *app) password(ask bool, file string, isNew bool) (p passwords, err error) {
	switch {
	case file != "":
		p, err = readPasswordFile(file)
	case ask:
		p, err = a.typedPassword(isNew)
	default:
		return passwords{""}, nil
	}
	if err == nil && isNew { // an existing cluster may have a blank password
		err = refuseBlank(p[0])
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// refuseBlank fails if a new secret has no visible character.
func refuseBlank(secret string) error {
	visible := func(r rune) bool { return !unicode.In(r, unicode.White_Space, unicode.Cc, unicode.Cf) }
	if !strings.ContainsFunc(smallfile.Decode([]byte(secret)), visible) {
		return usagef("the password is blank: choose one with visible characters")
	}
	return nil
}

func (a *app) typedPassword(isNew bool) (passwords, error) {
	if !a.interactive {
		return nil, usagef("-p asks for the password, but there is no terminal: give --password-file")
	}
	first, err := a.prompt("Please enter password for cluster: ")
	if err != nil {
		return nil, err
	}
	if isNew {
		second, err := a.prompt("Verify password: ")
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(first, second) {
			return nil, usagef("the two passwords differ")
		}
	}
	return checkPasswords(string(first))
}

func (a *app) prompt(text string) ([]byte, error) {
	if a.askPassword != nil {
		return a.askPassword(), nil
	}
	fmt.Fprint(a.err, text)
	defer fmt.Fprintln(a.err)
	return a.readPassword()
}

// readPasswordFile returns the file's text without a byte order mark and trailing white space. The
// other readings keep them: a typed password may end in a space, and clusters created by older
// versions have the file's bytes as their password.
func readPasswordFile(path string) (passwords, error) {
	data, err := smallfile.Read(path, maxPasswordFile)
	if errors.Is(err, smallfile.ErrTooLarge) {
		return nil, usagef("%s: a password has 1 to %d bytes", path, maxPassword)
	}
	if err != nil {
		return nil, err
	}
	text := strings.TrimRight(smallfile.Decode(data), "\r\n")
	return checkPasswords(strings.TrimRight(text, " \t\r\n"), text, string(bytes.TrimRight(data, "\r\n")))
}

func checkPasswords(readings ...string) (passwords, error) {
	valid := slices.DeleteFunc(slices.Compact(readings), func(p string) bool { return p == "" || len(p) > maxPassword })
	if len(valid) == 0 {
		return nil, usagef("a password has 1 to %d bytes", maxPassword)
	}
	return valid, nil
}

// secretLine reads a new secret of up to limit bytes from a line of standard input. Trailing spaces
// are kept, since the secret has to match what browsers and initiators send.
func (a *app) secretLine(limit int64) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(smallfile.NewDecoder(a.in), limit+3)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	line = strings.TrimRight(line, "\r\n")
	if strings.TrimRight(line, " \t") != line {
		fmt.Fprintln(a.err, "warning: the password ends in white space, which is a part of it")
	}
	return line, nil
}
