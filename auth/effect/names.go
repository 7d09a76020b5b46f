package effect

import "slices"

// Names returns the names of the users, and those that appear in a certificate or join token. They are sorted, and
// in the form of SubjectOf.
func (s *State) Names() []string {
	names := slices.Clone(s.Auth.Users())
	for _, c := range s.Certificates {
		names = append(names, holderOf(c), requesterOf(c))
	}
	for _, t := range s.JoinTokens {
		names = append(names, t.GetUser(), t.GetBy())
	}

	for i, name := range names {
		names[i] = SubjectOf(name)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	slices.Sort(names)
	return slices.Compact(names)
}
