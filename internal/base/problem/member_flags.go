package problem

import (
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// MemberFlags returns the flags with which a command finds the member that reports a problem, or nil if the command
// needs none. args are the words after "conclave".
type MemberFlags func(args []string) []string

// otherHosts are the words that send the reader to a host whose member may have other flags.
const otherHosts = `there|on each|for each|on (?:its|that|their|another) \w+`

var (
	namesOtherHost = lazy.Regexp(`\b(?:` + otherHosts + `)\b`)
	// quotedCommand matches a command that prose tells the reader to run, and any words that name another host for it.
	quotedCommand = lazy.Regexp("\\b((?:run|with) [\"`]conclave )([^\"`]+)([\"`])( (?:" + otherHosts + "))?")
)

// AddTo returns a remedy whose command has the flags, unless it is for another host. f may be nil.
func (f MemberFlags) AddTo(r Remedy) Remedy {
	isOwn := len(r.Command) > 1 && r.Command[0] == "conclave" && !namesOtherHost().MatchString(r.Text)
	if f != nil && r.OnHost && isOwn {
		r.Command = slices.Concat(r.Command, f(r.Command[1:]))
	}
	return r
}

// AddToError is AddTo for the remedies of an error, and for the quoted commands in its text.
func (f MemberFlags) AddToError(err error) error {
	p, ok := From(err)
	if !ok {
		p = Problem{Message: err.Error()}
	}

	p.Err = err
	p.Message = quotedCommand().ReplaceAllStringFunc(p.Message, f.addToProse)
	p.Remedies = slices.Clone(p.Remedies)
	for i, r := range p.Remedies {
		p.Remedies[i] = f.AddTo(r)
	}
	return p
}

func (f MemberFlags) addToProse(mention string) string {
	parts := quotedCommand().FindStringSubmatch(mention)
	opening, args, closing, otherHost := parts[1], parts[2], parts[3], parts[4]
	flags := f(strings.Fields(args))
	if otherHost != "" || len(flags) == 0 {
		return mention
	}
	return opening + args + " " + term.ShellJoin(flags) + closing
}
