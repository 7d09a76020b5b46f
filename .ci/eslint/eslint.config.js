// The rules of make eslint. Paths are relative to the root of the repository.
import js from '@eslint/js';
import stylistic from '@stylistic/eslint-plugin';
import globals from 'globals';

// These modules of web/static are exempt from the rules for layout. Remove a name when you rewrite its file, and add none.
const exempt = [
  'alive', 'api', 'app', 'audit', 'auditwords', 'backups', 'chart',
  'clock', 'cluster', 'conditionpages', 'conditions', 'follow', 'icons', 'jointoken', 'keychanges',
  'keydrafts', 'keyedit', 'keylist', 'keyname', 'keypanel', 'keypreview', 'keys', 'keysearch', 'keysizes', 'keytree',
  'keyvalue', 'kubernetes', 'loginrules', 'members', 'ranges', 'renewal', 'rights', 'signin', 'time', 'timeline', 'ui',
  'valuefield', 'valueforms', 'valuesyntax', 'views',
];

const layout = {
  'one-var': ['error', 'never'],
  'no-nested-ternary': 'error',
  '@stylistic/max-len': ['error', {code: 140}],
  '@stylistic/max-statements-per-line': 'error',
};

export default [
  js.configs.recommended,
  {rules: {'no-control-regex': 'off'}}, // the console has to find control characters in keys and values
  {files: ['**/static/*.js'], languageOptions: {globals: globals.browser}},
  {ignores: ['**/static/*.js'], languageOptions: {globals: globals.node}},
  {ignores: exempt.map(name => `web/static/${name}.js`), plugins: {'@stylistic': stylistic}, rules: layout},
];
