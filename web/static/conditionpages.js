// The pages that help with health conditions. docs/reference/conditions.md lists the codes.

// links gives the codes for each address. A final * matches any ending, so it also covers the codes of newer members.
// A condition that is not listed has no link: its member is on the front page, or its remedy is on a host.
export const links = [
  {href: '#access', text: 'View users and roles', codes: ['authentication-disabled', 'anonymous-clients', 'password-empty', 'passwords-*']},
  {href: '#audit', text: 'View the audit log', codes: ['audit-unwritable', 'audit-rejects-requests']},
  {href: '#backups', text: 'View backups', codes: ['backup-*', 'snapshot-overdue']},
  {href: '#certificates', text: 'View CAs and certificates', codes: [
    'ca-expiring', 'company-ca-expiring', 'old-ca-expiring', 'ca-rotation-unfinished', 'ca-evicted', 'client-ca-*',
    'lockout-no-certificate', 'lockout-server-certificate',
  ]},
  {href: '#certificates', text: 'View login rules', codes: ['login-rule-*']},
  {href: '#certificates?state=all', text: 'View all certificates', codes: ['lockout-expired', 'lockout-retired-ca']},
  {href: '#certificates?state=due', text: 'View certificates due for renewal', codes: ['client-certificate*', 'client-login-expiring']},
  {href: '#certificates?state=revoked', text: 'View revoked certificates', codes: ['lockout-revoked']},
  {href: '#keys?report=sizes', text: 'View key sizes', codes: ['database-near-*', 'nospace-quota', 'too-many-keys', 'data-near-memory']},
];

export const matches = (pattern, code) => pattern.endsWith('*') ? code.startsWith(pattern.slice(0, -1)) : code === pattern;

// linkFor returns the entry of links for a condition's code, if it has one.
export const linkFor = code => links.find(link => link.codes.some(pattern => matches(pattern, code)));
