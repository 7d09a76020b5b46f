// Names of users, roles and keys, as people read them.

// A page does not show spaces at the ends of a text, shows several as one, and shows the other kinds like the usual one.
const unseenSpaces = /^ +| +$| {2,}|[^\P{Zs} ]/gu;

const escapeByte = byte => '\\x' + byte.toString(16).padStart(2, '0');
const escapeText = text => Array.from(new TextEncoder().encode(text), escapeByte).join('');

// showSpaces writes the spaces of a name that a reader would miss as the escapes of their bytes: ' web' becomes
// '\x20web'. For a key, pass what spell returns; unspell reads the result back.
export const showSpaces = name => name.replace(unseenSpaces, escapeText);
