// Returns a line for each text of the page that is hard to read: too faint, or broken inside a word.
(() => {
  const problems = new Set(), probe = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });

  // A page has thousands of texts, and few colours.
  const remember = (compute, known = new Map()) => key => known.get(key) ?? known.set(key, compute(key)).get(key);

  // paint paints colours, separated by semicolons, over each other. It returns red, green and blue.
  const paint = remember(colours => {
    for (const colour of ["white", ...colours.split(";")]) {
      probe.fillStyle = colour;
      probe.fillRect(0, 0, 1, 1);
    }
    return [...probe.getImageData(0, 0, 1, 1).data].slice(0, 3);
  });

  // WCAG 2 defines the luminance and the ratio.
  const weigh = ([r, g, b]) => .2126 * r + .7152 * g + .0722 * b;
  const luminance = rgb => weigh(rgb.map(v => v / 255).map(v => v <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4));
  const stylesAround = remember(element => {
    if (!element) return [];
    const { backgroundColor, filter, opacity } = getComputedStyle(element);
    return [...stylesAround(element.parentElement), { backgroundColor, filter, opacity }];
  });

  function checkContrast(words, element, ink, opacity = 1, ground = "transparent") {
    const styles = stylesAround(element), below = [...styles.map(s => s.backgroundColor), ground].join(";");
    const filter = styles.some(s => s.filter.includes("grayscale")) ? rgb => Array(3).fill(weigh(rgb)) : rgb => rgb;
    const shown = `color-mix(in srgb, ${ink} ${100 * styles.reduce((all, s) => all * s.opacity, opacity)}%, transparent)`;
    const [a, b] = [paint(`${below};${shown}`), paint(below)].map(rgb => luminance(filter(rgb)) + .05), ratio = Math.max(a / b, b / a);
    if (ratio < 4.5) problems.add(`contrast of ${ratio.toFixed(1)} to 1: ${words}`);
  }

  for (const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT); texts.nextNode();) {
    const text = texts.currentNode, element = text.parentElement, range = new Range();
    if (!text.data.trim() || !element.checkVisibility()) continue;
    checkContrast(text.data, element, getComputedStyle(element).color);
    for (const { 0: word, index } of text.data.matchAll(/(?<!\S)[a-z]{2,15}(?=[.,:;]?(\s|$))/gi)) { // a long name may have to break
      range.setStart(text, index);
      range.setEnd(text, index + word.length);
      if (new Set([...range.getClientRects()].map(box => box.top)).size > 1) problems.add(`"${word}" is broken: ${text.data}`);
    }
  }
  for (const input of document.querySelectorAll("[placeholder]")) checkContrast(input.placeholder, input, getComputedStyle(input, "::placeholder").color);

  // The ground of a text on a canvas is the commonest colour along its middle.
  const context = CanvasRenderingContext2D.prototype, { fillText } = context;
  context.fillText = function (words, x, y, maxWidth = Infinity) {
    const width = Math.ceil(Math.min(maxWidth, this.measureText(words).width));
    const { data } = this.getImageData(this.textAlign === "center" ? x - width / 2 : x, y, width, 1);
    const pixels = Array.from({ length: width }, (_, i) => `rgb(${data.slice(4 * i, 4 * i + 3).join(" ")} / ${data[4 * i + 3] / 255})`);
    const [[ground]] = [...Map.groupBy(pixels, pixel => pixel).values()].sort((a, b) => b.length - a.length);
    checkContrast(words + ", on a canvas", this.canvas, this.fillStyle, this.globalAlpha, ground);
    fillText.apply(this, arguments);
  };
  dispatchEvent(new Event("resize"));
  context.fillText = fillText;

  // No test reaches every term and every state, so these pairs are checked whether they show or not.
  const tone = name => getComputedStyle(document.body).getPropertyValue("--" + name) || "transparent";
  const strong = ["soft", "good", "vote", "bad", "faultDisk", ...Array.from({ length: 8 }, (_, n) => "term" + n)];
  for (const [ink, ground] of [
    ...strong.flatMap(name => [[name, "page"], [name, "raised"], ["onTerm", name]]), ["ink", "follower"], ["ink", "asking"], ["onCandidate", "candidate"],
  ]) checkContrast(`${ink} on ${ground}`, document.body, tone(ink), 1, tone(ground));
  return [...problems].slice(0, 30).join("\n");
})()
