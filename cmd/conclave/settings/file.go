package settings

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// maxConfigFile bounds --config-file, in bytes; etcd's own sample has 6 KiB.
const maxConfigFile = 1 << 20

// fileSections maps the keys of each nested section of a configuration file to flag names.
var fileSections = map[string]map[string]string{
	"client-transport-security": {
		"cert-file": "cert-file", "key-file": "key-file",
		"client-cert-file": "client-cert-file", "client-key-file": "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file",
		"auto-tls": "auto-tls", "allowed-hostname": "client-cert-allowed-hostname",
	},
	"peer-transport-security": {
		"cert-file": "peer-cert-file", "key-file": "peer-key-file",
		"client-cert-file": "peer-client-cert-file", "client-key-file": "peer-client-key-file",
		"client-cert-auth": "peer-client-cert-auth", "trusted-ca-file": "peer-trusted-ca-file",
		"auto-tls": "peer-auto-tls", "allowed-cn": "peer-cert-allowed-cn",
		"allowed-hostname": "peer-cert-allowed-hostname", "skip-client-san-verification": "peer-skip-client-san-verification",
	},
	"socket-options": {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
}

// ignoredFileKeys are the keys for etcd's removed proxy. etcd's sample file still has them, but etcd 3.7 ignores them.
var ignoredFileKeys = []string{
	"discovery-fallback", "proxy", "proxy-dial-timeout", "proxy-failure-wait", "proxy-read-timeout", "proxy-refresh-interval", "proxy-write-timeout",
}

// settingsFile is a configuration file while it is applied.
type settingsFile struct {
	path     string
	text     string
	settings *Settings
}

// readFile applies a configuration file, YAML or JSON, whose keys are flag names. As in etcd, an unknown key is
// ignored, but with a warning. A key of etcd that conclave does not support is refused like its flag.
func (s *Settings) readFile(path string) error {
	data, err := readBounded(path)
	if err != nil {
		return fmt.Errorf("--config-file: %w", err)
	}

	text, err := textfile.Text(data)
	if err != nil {
		return fmt.Errorf("--config-file %s: %w", path, err)
	}

	f := &settingsFile{path: path, text: text, settings: s}
	if yaml.Unmarshal([]byte(f.text), new(yaml.Node)) != nil { // YAML refuses a tab on an empty line
		f.text = textfile.TrimEnds(f.text)
	}

	// Nodes keep each value as it was written.
	var keys, secondDocument map[string]yaml.Node
	documents := yaml.NewDecoder(strings.NewReader(f.text))
	if err := f.decode(documents, &keys); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("--config-file %s: %w", path, explainYAML(f.text, err))
	}
	if err := checkIsSettings(slices.Collect(maps.Keys(keys))); err != nil {
		return fmt.Errorf("--config-file %s: %w", path, err)
	}

	// Only the first YAML document is applied, so report any settings in a second one.
	if err := documents.Decode(&secondDocument); !errors.Is(err, io.EOF) && (err != nil || len(secondDocument) > 0) {
		if err := checkIndentation(f.text); err != nil {
			return fmt.Errorf("--config-file %s: %w", path, err)
		}
		for key, value := range secondDocument {
			if slices.Contains(restrictions, key) {
				return fmt.Errorf("--config-file %s: %s follows a --- in the middle of the file, and would be ignored; move it before that line", path, key)
			} else if slices.Contains(bootstrapSettings, key) || (key == "data-dir" && hasData(value.Value)) {
				s.ignoredBootstrap = fmt.Sprintf("%s follows a --- in the middle of %s; move it before that line", key, path)
			}
		}
		s.ignore(path+": ignoring the settings after a --- in the middle of the file; move them before it", true)
	}

	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if err := f.setKey(key, keys[key]); err != nil {
			s.refuse(fmt.Errorf("--config-file %s: %w", path, err))
		}
	}
	s.keepDirectory(keys["name"])
	return nil
}

// decode reads the keys of the next document.
func (f *settingsFile) decode(documents *yaml.Decoder, keys *map[string]yaml.Node) error {
	var document yaml.Node
	if err := documents.Decode(&document); err != nil {
		return err
	}
	for _, top := range document.Content {
		f.dropRepeated(top, "")
	}
	return document.Decode(keys)
}

// advertiseListeners completes a file that has only listen-client-urls. etcd refuses that only among flags.
func (s *Settings) advertiseListeners() {
	if len(s.Config.ListenClientURLs) == 0 || len(s.Config.AdvertiseClientURLs) > 0 {
		return
	}
	if urls := s.Config.WithDefaults().AdvertiseClientURLs; len(urls) > 0 { // else discovery supplies them
		s.Config.AdvertiseClientURLs = urls
		s.Warnings = append(s.Warnings, "advertise-client-urls is not set; using "+urls.String())
	}
}

func readBounded(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxConfigFile {
		return nil, fmt.Errorf("%s is %d bytes; the maximum size of a configuration file is %d", path, info.Size(), maxConfigFile)
	}
	return os.ReadFile(path)
}

func (f *settingsFile) setKey(key string, value yaml.Node) error {
	if lower := strings.ToLower(key); isFileKey(lower) { // etcd ignores the case
		key = lower
	}

	var discovery struct{ Token string }
	if strings.EqualFold(key, "discovery-config") && (value.Decode(&discovery) != nil || discovery.Token != "") {
		f.settings.ignoredBootstrap = "discovery-config is not supported: " +
			"use the keys discovery-token, discovery-endpoints and so on, which have the names of the flags"
		f.settings.ignore(f.settings.ignoredBootstrap, true)
		return nil
	}

	if section, ok := fileSections[key]; ok {
		return f.setSection(key, section, value)
	}
	flag, ok := Named(key)
	if !ok || key == "config-file" || key == "version" || slices.Contains(ignoredFileKeys, key) {
		return f.unknownKey(key, value, "", append(slices.Collect(maps.Keys(fileSections)), Names()...))
	}
	return f.setText(key, flag, value)
}

func (f *settingsFile) setSection(name string, section map[string]string, value yaml.Node) error {
	if value.Tag == nullTag {
		return nil
	}

	var keys map[string]yaml.Node
	if err := value.Decode(&keys); err != nil && value.Kind == yaml.MappingNode {
		return fmt.Errorf("%s: %w", name, explainYAML(f.text, err))
	} else if err != nil {
		return fmt.Errorf("%s: must contain indented keys such as cert-file (line %d)", name, value.Line)
	}

	for _, key := range slices.Sorted(maps.Keys(keys)) {
		flagName, ok := section[strings.ToLower(key)]
		if !ok {
			if err := f.unknownKey(key, keys[key], name, slices.Collect(maps.Keys(section))); err != nil {
				return err
			}
			continue
		}
		flag, _ := Named(flagName)
		if err := f.setText(name+": "+key, flag, keys[key]); err != nil {
			return err
		}
	}
	return nil
}

// unknownKey reports an unknown key. It refuses one that differs from a known key only by characters from copying and
// pasting, such as typographic quotes: otherwise the member would ignore a setting that the file appears to have.
func (f *settingsFile) unknownKey(key string, value yaml.Node, section string, known []string) error {
	if plain := strings.TrimSpace(textfile.Plain(key)); plain != key && slices.Contains(known, strings.Trim(plain, `"'`)) {
		odd, _ := textfile.RuneAt(key, strings.IndexFunc(key, textfile.IsTypographic))
		return fmt.Errorf("%s%s: %s", positionPrefix(f.text, 1, odd), strings.TrimFunc(key, textfile.IsTypographic), textfile.Advice(odd))
	}

	written, err := f.flagText(Flag{}, &value)
	if err != nil && (len(value.Content) > 0 || value.Alias != nil) {
		written = "a section"
	}

	where := ""
	if section != "" {
		where = " in " + section
	}
	text := fmt.Sprintf("%s: ignoring unknown key %s%s%s", f.path, key, where, typed.DidYouMean(key, "", known))

	// Any other key there may restrict access, as allowed-cn does for etcd's clients.
	if slices.Contains(restrictions, section) && key != "skip-client-san-verification" && !isOffValue(written) {
		f.settings.unknownRestrictions = append(f.settings.unknownRestrictions, unknownRestriction{intendedFlag(section, key), written, text})
		return nil
	}
	f.settings.ignoreUnknown(key, written, text, !slices.Contains(ignoredFileKeys, key))
	return nil
}

// setText applies a value of the file. Null and an empty string leave the
// default alone, as in etcd.
func (f *settingsFile) setText(key string, flag Flag, value yaml.Node) error {
	text, err := f.flagText(flag, &value)
	if err == nil && text == "" {
		f.settings.leftEmpty = append(f.settings.leftEmpty, flag.Name)
	}
	if err == nil && text != "" {
		if odd, found := typed.FindOdd(flag.Name, text); found {
			return fmt.Errorf("%s%s: %s", positionPrefix(f.text, value.Line, odd), key, textfile.Advice(odd))
		}
		err = f.settings.set(flag, text)
	}
	if err != nil {
		return fmt.Errorf("%s: %w (line %d)", key, err, value.Line)
	}
	return nil
}
