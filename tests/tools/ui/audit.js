// Runs in the page. Lists controls without a name, text with too little contrast (WCAG AA), and cut-off content.
() => {
  function luminance(colour) {
    const [red, green, blue] = colour
      .match(/[\d.]+/g)
      .map((part) => part / 255)
      .map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  }
  function ground(element) {
    const colour = getComputedStyle(element).backgroundColor;
    return colour === "rgba(0, 0, 0, 0)" ? ground(element.parentElement) : colour;
  }
  const faults = [];
  for (const element of document.querySelectorAll("html, body *")) {
    if (!element.checkVisibility()) continue;
    const fault = (what) => faults.push(`${what}: ${element.outerHTML.slice(0, 120)}`);
    const name = element.ariaLabel || element.labels?.length || (element.matches("a, button") && element.textContent);
    if (element.matches("a, button, input, select, textarea, progress") && !name) fault("no name");
    if (element.matches("html, .card") && element.scrollWidth > element.clientWidth) fault("too wide");
    if ([...element.childNodes].some((node) => node.data?.trim())) {
      const pair = [getComputedStyle(element).color, ground(element)].map((colour) => luminance(colour) + 0.05);
      if (Math.max(...pair) / Math.min(...pair) < 4.5) fault("low contrast");
    }
  }
  return faults;
};
