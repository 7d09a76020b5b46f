package doctor

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
)

// certificateExpiry finds expired member certificates. Those that expire soon are only noted, because there is
// time to renew them. It includes the members' warnings about CAs and client certificates.
func certificateExpiry(all []Member) (f Finding) {
	f = noticesOf("certificate-ends")(all)

	var lines []string
	for _, m := range all {
		renewable := !hasNotice(m.Raft, health.ClientCAExpired) && !hasNotice(m.Raft, health.PeerCAExpired)
		if end := m.Figures.GetCertificateEnds(); renewable && end != 0 && end < time.Now().Unix() {
			f.Add(health.CertificateExpired.New(health.Args{"member": m.label(), "time": timestamp(time.Unix(end, 0))}))
		}
		for _, line := range m.Endings {
			if !slices.Contains(lines, line) {
				lines = append(lines, line)
				f.Add(health.CertificateExpiring.Text(line))
			}
		}
	}
	return f
}

func (f *Finding) addNote(line string) {
	if f.Note != "" {
		line = f.Note + "\n" + line
	}
	f.Note = line
}
