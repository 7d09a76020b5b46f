package settings

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
)

// dropRepeated keeps only the last value of a repeated key, as etcd does. If the values differ, and decide about
// access, the cluster or the data, both stay, so that decoding fails. section is empty at the top level.
func (f *settingsFile) dropRepeated(mapping *yaml.Node, section string) {
	if mapping.Kind != yaml.MappingNode {
		return
	}

	last := map[string]*yaml.Node{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		last[pair[0].Value] = pair[1]
	}

	var kept []*yaml.Node
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := pair[0].Value
		value := pair[1]
		critical := isCritical(key) || isCritical(section)
		if value == last[key] || (critical && !isRedundant(value, last[key])) {
			f.dropRepeated(value, key)
			kept = append(kept, pair...)
			continue
		}
		f.settings.ignore(fmt.Sprintf("%s, line %d: ignoring %q: the key is repeated, and only its last value is used",
			f.path, pair[0].Line, key), false)
	}
	mapping.Content = kept
}

func isCritical(key string) bool {
	return slices.Contains(restrictions, key) || slices.Contains(bootstrapSettings, key) || key == "data-dir" || key == "wal-dir"
}

// isRedundant reports whether an earlier value requests nothing, or the same as the last one.
func isRedundant(earlier, last *yaml.Node) bool {
	return earlier.Kind == yaml.ScalarNode && (isOffValue(earlier.Value) || earlier.Value == last.Value)
}
