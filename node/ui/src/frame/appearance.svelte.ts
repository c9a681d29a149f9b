// Theme and contrast. The choice is kept in the browser.
import { MediaQuery } from 'svelte/reactivity';

export const THEMES = ['system', 'light', 'dark', 'contrast'] as const;
export type Theme = (typeof THEMES)[number];

const KEY = 'portolan.theme';
const prefersDark = new MediaQuery('prefers-color-scheme: dark');
const prefersContrast = new MediaQuery('prefers-contrast: more');

/** Browsers that forbid storage throw when it is touched. */
function storage(): Storage | undefined {
  try {
    return localStorage;
  } catch {
    return undefined;
  }
}

let theme = $state<Theme>(THEMES.find((name) => name === storage()?.getItem(KEY)) ?? 'system');

export const appearance = {
  get theme() {
    return theme;
  },
  set theme(chosen: Theme) {
    theme = chosen;
    storage()?.setItem(KEY, chosen);
  },
};

/** Puts the choice on the document. An effect that calls it runs again when the choice changes. */
export function applyAppearance() {
  const { dataset } = document.documentElement;
  dataset.theme = theme === 'light' || theme === 'dark' ? theme : prefersDark.current ? 'dark' : 'light';
  dataset.contrast = theme === 'contrast' || prefersContrast.current ? 'more' : 'normal';
}

/** The colours of `styles/tokens.css`, for drawing on a canvas. */
export function colours<Name extends string>(...names: Name[]): Record<Name, string> {
  applyAppearance();
  const probe = document.body.appendChild(document.createElement('i'));
  const entries = names.map((name) => {
    probe.style.color = `var(--${name})`;
    return [name, getComputedStyle(probe).color];
  });
  probe.remove();
  return Object.fromEntries(entries);
}
