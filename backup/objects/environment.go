package objects

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"

	"pstorage/internal/smallfile"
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
		profile["services.s3.endpoint_url"], profile["s3.endpoint_url"], profile["endpoint_url"])
	l.Addressing = cmp.Or(l.Addressing, profile["services.s3.addressing_style"], profile["s3.addressing_style"], profile["addressing_style"])
	l.Region = cmp.Or(l.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), profile["region"])
	if bundle := cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profile["ca_bundle"]); bundle != "" && len(l.CA) == 0 {
		if l.CA, err = smallfile.Read(bundle, smallfile.DefaultLimit); err != nil {
			return l, fmt.Errorf("cannot read the CA bundle: %w", err)
		}
	}
	return l, nil
}

// readProfile returns the settings of the selected profile from both shared files. A nested setting
// has a key such as s3.addressing_style, and one from the profile's services section a key such as
// services.s3.endpoint_url.
func readProfile() (map[string]string, error) {
	config, err := readShared("AWS_CONFIG_FILE", "config")
	if err != nil {
		return nil, err
	}
	credentials, err := readShared("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return nil, err
	}
	name, settings := cmp.Or(os.Getenv("AWS_PROFILE"), "default"), map[string]string{}
	if name == "default" {
		maps.Copy(settings, config[name])
	}
	maps.Copy(settings, config["profile "+name])
	maps.Copy(settings, credentials[name])
	if len(settings) == 0 && name != "default" {
		return nil, fmt.Errorf("the AWS credentials and config files have no profile %q: check AWS_PROFILE", name)
	}
	if services := settings["services"]; services != "" {
		section, found := config["services "+services]
		if !found { // the requests would otherwise go to Amazon
			return nil, fmt.Errorf("the AWS profile %q refers to [services %s], but the config file has no such section", name, services)
		}
		for key, value := range section {
			settings["services."+key] = value
		}
	}
	return settings, nil
}

// readShared returns the sections of a shared file, with keys in lowercase. There are none if the
// file does not exist.
func readShared(variable, base string) (map[string]map[string]string, error) {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", base)
	}
	text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the AWS profile: %w", err)
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SpaceBeforeInlineComment: true, InsensitiveKeys: true}, []byte(text))
	if err != nil {
		// The parser's error quotes the line, which may hold a secret.
		return nil, fmt.Errorf("cannot read the AWS profile: %s is not a valid INI file", path)
	}
	sections := map[string]map[string]string{}
	for _, section := range file.Sections() {
		sections[strings.Join(strings.Fields(section.Name()), " ")] = settingsOf(section)
	}
	return sections, nil
}

func settingsOf(section *ini.Section) map[string]string {
	settings := section.KeysHash()
	for _, key := range section.Keys() {
		for _, line := range key.NestedValues() {
			name, value, _ := strings.Cut(line, "=")
			value, _, _ = strings.Cut(value, " #")
			settings[key.Name()+"."+strings.ToLower(strings.TrimSpace(name))] = strings.TrimSpace(value)
		}
	}
	return settings
}
