package objects

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"gopkg.in/ini.v1"
)

// WithEnvironment fills the empty fields of an S3 location from the AWS_* environment variables,
// and then from the profile in the shared credentials and config files. It uses only static
// credentials: it runs no credential process and contacts no instance metadata service.
func (l Location) WithEnvironment() (Location, error) {
	if !l.IsS3() {
		return l, nil
	}
	profile, err := readProfile()
	if err != nil {
		return l, err
	}
	// The parts of the credentials must come from one source.
	if l.AccessKey == "" && l.SecretKey == "" {
		l.AccessKey, l.SecretKey = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
		l.SessionToken = os.Getenv("AWS_SESSION_TOKEN")
	}
	if l.AccessKey == "" && l.SecretKey == "" {
		l.AccessKey, l.SecretKey = profile["aws_access_key_id"], profile["aws_secret_access_key"]
		l.SessionToken = profile["aws_session_token"]
	}
	l.Endpoint = cmp.Or(l.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"),
		profile["endpoint_url"])
	l.Region = cmp.Or(l.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), profile["region"])
	if bundle := cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profile["ca_bundle"]); bundle != "" && len(l.CA) == 0 {
		if l.CA, err = os.ReadFile(bundle); err != nil {
			return l, fmt.Errorf("cannot read the CA bundle: %w", err)
		}
	}
	return l, nil
}

// readProfile returns the settings of the selected profile from both shared files.
func readProfile() (map[string]string, error) {
	name := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	configSection := name
	if name != "default" {
		configSection = "profile " + name
	}
	settings := map[string]string{}
	for _, file := range []struct{ variable, base, section string }{
		{"AWS_CONFIG_FILE", "config", configSection},
		{"AWS_SHARED_CREDENTIALS_FILE", "credentials", name},
	} {
		path := os.Getenv(file.variable)
		if home, err := os.UserHomeDir(); path == "" && err == nil {
			path = filepath.Join(home, ".aws", file.base)
		}
		section, err := readSection(path, file.section)
		if err != nil {
			return nil, err
		}
		maps.Copy(settings, section)
	}
	if len(settings) == 0 && name != "default" {
		return nil, fmt.Errorf("the AWS credentials and config files have no profile %q: check AWS_PROFILE", name)
	}
	return settings, nil
}

// readSection returns a section of an INI file, which is empty if the file does not exist.
func readSection(path, name string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the AWS profile: %w", err)
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SpaceBeforeInlineComment: true}, text)
	if err != nil {
		// The parser's error quotes the line, which may hold a secret.
		return nil, fmt.Errorf("cannot read the AWS profile: %s is not a valid INI file", path)
	}
	return file.Section(name).KeysHash(), nil
}
