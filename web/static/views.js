// The parts of the console, in the order of the menu. A view exports id, title and
//   open(main, params, session): shows itself in main, and returns a function that ends what it began.
// params is the URLSearchParams of the address behind the id (#keys?prefix=/a), by which the place is kept;
// session holds the state of app.js: {user, grants (see rights.js), auth (null until it is known), cluster (its name), id (its ID), members (of conclave/overview/show), member (the name of the one that answers), known (resolves when these are), mark(params), failed(error), canOpen(href), showHealth(status)}.
// A view that exports needs is offered only to users who may take that action of rights.js.
import * as access from './access.js';
import * as audit from './audit.js';
import * as backups from './backups.js';
import * as certificates from './certificates.js';
import * as cluster from './cluster.js';
import * as keys from './keys.js';
import * as leases from './leases.js';

export const views = [cluster, keys, leases, access, certificates, backups, audit];

// viewIcons names the menu icon of each view.
export const viewIcons = {
  cluster: 'cluster',
  keys: 'key',
  leases: 'clock',
  access: 'users',
  certificates: 'certificate',
  backups: 'archive',
  audit: 'list',
};
