// Line icons on a grid of 24 by 24. They are decorative: the text beside an icon carries its meaning.

const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
const ring = circle(12, 12, 9);

const paths = {
  archive: 'M3 4h18v5H3zM5 9v11h14V9M10 13h4',
  certificate: circle(12, 9, 6) + 'M8.5 14 7.5 21.5l4.5-2.5 4.5 2.5-1-7.5',
  bars: 'M4 6h16M4 12h10M4 18h5',
  check: 'm5 12.5 4.5 4.5L19 7.5',
  chevron: 'm9 6 6 6-6 6',
  clock: ring + 'M12 7v5l3 2',
  close: 'M6 6l12 12M18 6 6 18',
  cluster: circle(12, 5.5, 2.5) + circle(5, 18, 2.5) + circle(19, 18, 2.5) + 'M10.7 7.8 6.3 15.7M13.3 7.8l4.4 7.9M7.5 18h9',
  copy: 'M9 9h11v11H9zM5 15H4V4h11v1',
  database: 'M4 6c0-4 16-4 16 0s-16 4-16 0v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0',
  download: 'M12 4v11M7 11l5 5 5-5M5 20h14',
  edit: 'M4 20l1-5L16 4l4 4L9 19zM13.5 6.5l4 4',
  error: ring + 'M9 9l6 6M15 9l-6 6',
  file: 'M6 3h8l5 5v13H6zM14 3v5h5',
  folder: 'M3 5h6l2 3h10v11H3z',
  history: 'M4 12a8.5 8.5 0 1 0 2.5-6L4 8.5M4 4v4.5h4.5M12.5 8v4.5l3 1.5',
  inbox: 'M3 13l3-8h12l3 8v6H3zM3 13h5l1.5 3h5l1.5-3h5',
  info: ring + 'M12 11v5M12 8v.01',
  key: circle(8, 16, 4.5) + 'M11.3 12.7 20 4M16.5 7.5l3 3',
  leader: 'M5 18 3 7l5.5 4L12 5l3.5 6L21 7l-2 11z',
  list: 'M9 6h11M9 12h11M9 18h11M4 6h1M4 12h1M4 18h1',
  lock: 'M5 11h14v10H5zM8 11V7.5a4 4 0 0 1 8 0V11',
  plus: 'M12 5v14M5 12h14',
  search: circle(10.5, 10.5, 6.5) + 'M15.5 15.5 20 20',
  server: 'M3.5 4h17v6.5h-17zM3.5 13.5h17V20h-17zM7 7.25h.5M7 16.75h.5',
  success: ring + 'M8 12.5l2.8 2.8L16 9.5',
  terminal: 'm5 7 5 5-5 5M13 17h6',
  trash: 'M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5',
  user: circle(12, 8, 4) + 'M4.5 20.5c1-7 14-7 15 0',
  users: circle(9, 8, 3.5) + 'M2.5 20c.5-7 12.5-7 13 0M16 4.7a3.5 3.5 0 0 1 0 6.6M18 15c2 .7 3.3 2.4 3.5 5',
  warning: 'M12 3.5 22 20H2zM12 10v4.5M12 17.3v.01',
};

// svg creates an SVG element. Children are nodes or text.
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children.flat());
  return element;
}

// icon returns the named icon, in the color of the surrounding text.
export function icon(name) {
  return svg('svg', {class: 'icon', viewBox: '0 0 24 24', 'aria-hidden': 'true'}, svg('path', {d: paths[name]}));
}
