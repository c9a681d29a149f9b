export default { menu: 'Home' };
