package compressed

import "slices"

// Bounds of the samples that are kept in memory.
const (
	maxSampledGroups = 64 // groups
	// One of sampleEvery values becomes a sample, so that a dictionary does not have the values
	// of one moment only.
	sampleEvery = 8
	// sampleBytes is how much of one value a dictionary may take.
	sampleBytes = 8 << 10
)

// A sampler collects values for the dictionaries of groups that have none.
type sampler struct {
	targetSize int // size of a dictionary in bytes
	groups     map[string]*samples
}

// samples are values of one group.
type samples struct {
	seen    int
	content []byte
}

// add counts a value of a group, and keeps one in sampleEvery until the group has enough for a dictionary.
func (s *sampler) add(group, value []byte) {
	g := s.groups[string(group)]
	if g == nil {
		if s.groups == nil {
			s.groups = make(map[string]*samples)
		}
		if len(s.groups) == maxSampledGroups {
			s.dropRarest()
		}
		g = &samples{}
		s.groups[string(group)] = g
	}

	if g.seen++; g.seen%sampleEvery == 0 && len(g.content) < s.targetSize {
		g.content = append(g.content, value[:min(len(value), sampleBytes)]...)
	}
}

// complete returns the groups with enough samples, in order.
func (s *sampler) complete() (names []string) {
	for name, g := range s.groups {
		if len(g.content) >= s.targetSize {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// dropRarest removes the group of which the fewest values were seen. The order of the names
// decides between equals, because the order of a map is random.
func (s *sampler) dropRarest() {
	rarest := ""
	for name, g := range s.groups {
		if r := s.groups[rarest]; r == nil || g.seen < r.seen || (g.seen == r.seen && name < rarest) {
			rarest = name
		}
	}
	delete(s.groups, rarest)
}

// take removes the samples of a group, and returns a dictionary of them.
func (s *sampler) take(group string) []byte {
	content := s.groups[group].content
	delete(s.groups, group)
	return content[:s.targetSize]
}
