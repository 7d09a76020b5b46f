package start

import (
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
)

var ruleLists = []*[]rule{&localRules, &bootstrapRules, &memberRules, &recoveryRules}

func (r rule) name() string {
	name := runtime.FuncForPC(reflect.ValueOf(r).Pointer()).Name()
	return name[strings.LastIndexByte(name, '.')+1:]
}

// RuleNames returns the names of all rules.
func RuleNames() (names []string) {
	for _, list := range ruleLists {
		for _, r := range *list {
			names = append(names, r.name())
		}
	}
	return names
}

// DisableRule removes a rule until the test ends. The last rule of a list must always apply, so it is
// replaced by one that waits. The test must not be parallel.
func DisableRule(t *testing.T, name string) {
	for _, list := range ruleLists {
		all := *list
		t.Cleanup(func() { *list = all })
		*list = slices.DeleteFunc(slices.Clone(all), func(r rule) bool { return r.name() == name })
		if list != &localRules {
			*list = append(*list, func(Evidence) Step { return Step{Action: Wait} })
		}
	}
}

// TraceRules returns a set that gains the name of each rule that decides, until the test ends. The test must not
// be parallel.
func TraceRules(t *testing.T) map[string]bool {
	reached := map[string]bool{}
	for _, list := range ruleLists {
		all := *list
		t.Cleanup(func() { *list = all })
		*list = nil
		for _, r := range all {
			name := r.name()
			*list = append(*list, func(e Evidence) Step {
				step := r(e)
				if step.Action != undecided {
					reached[name] = true
				}
				return step
			})
		}
	}
	return reached
}
