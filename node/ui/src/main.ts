// Starts the console.
import { mount } from 'svelte';
import './styles/tokens.css';
import './styles/elements.css';
import './styles/layout.css';
import App from './frame/App.svelte';

mount(App, { target: document.body });
