/**
 * Lists the text, controls and images that a user cannot see in full: they are outside the window, cut off or covered.
 *
 * While a menu, a dialog or a phone's preview is open, only its content counts. A user can scroll the page and dialogs up
 * and down, but not sideways. Scroll positions are restored before the page can notice a change.
 */
async () => {
  // Let the page react to a new window size. It notices in the first frame, and draws in the second, after this callback.
  for (let frame = 0; frame < 3; frame += 1) await new Promise(requestAnimationFrame);

  const TOLERANCE_PIXELS = 1.5;
  const IMPORTANT = "a[href], button, input, select, textarea, img, canvas, video, audio, iframe";
  /** These may cover other elements, because the user can dismiss them or slide them away. */
  const OVERLAYS = "#notices, #uploads, .over > figure";
  const AXES = [
    { start: "left", end: "right", overflow: "overflowX", scroll: "scrollLeft" },
    { start: "top", end: "bottom", overflow: "overflowY", scroll: "scrollTop" },
  ];
  const root = document.documentElement;
  const phonePreview = [...document.querySelectorAll(".with-details > .details")].find((panel) => getComputedStyle(panel).position === "fixed");
  const scope = [...document.querySelectorAll("dialog:modal, .menu")].at(-1) ?? phonePreview ?? document.body;
  const describe = (element) => `<${element.localName} class="${element.getAttribute("class") ?? ""}"> ${(element.ariaLabel ?? element.alt ?? element.textContent).slice(0, 40)}`;
  const boxOf = (element) => (element === root ? new DOMRect(0, 0, root.clientWidth, root.clientHeight) : element.getBoundingClientRect());

  /** Returns the ancestors that clip an element, innermost first, and how each treats the excess. */
  function clippingAncestors(element, axis) {
    const ancestors = [];
    let isFixed = getComputedStyle(element).position === "fixed";
    for (let ancestor = element.parentElement; ancestor !== root && !isFixed; ancestor = ancestor.parentElement) {
      const style = getComputedStyle(ancestor);
      const scrolls = /auto|scroll/.test(style[axis.overflow]) && (axis.end === "bottom" || ancestor.localName !== "dialog");
      const isAbbreviated = axis.end === "right" && style.textOverflow === "ellipsis";
      if (style[axis.overflow] !== "visible" || /paint|strict/.test(style.contain)) ancestors.push({ ancestor, scrolls, isAbbreviated });
      isFixed = style.position === "fixed";
    }
    return [...ancestors, { ancestor: root, scrolls: axis.end === "bottom" && !isFixed }];
  }

  /** Scrolls an element to the middle of each ancestor that a user can scroll. Adds functions that undo this. */
  function scrollToMiddle(element, undo) {
    for (const axis of AXES) {
      const middle = (box) => (box[axis.start] + box[axis.end]) / 2;
      for (const { ancestor } of clippingAncestors(element, axis).filter(({ scrolls }) => scrolls)) {
        const before = ancestor[axis.scroll];
        undo.push(() => (ancestor[axis.scroll] = before));
        ancestor[axis.scroll] += middle(boxOf(element)) - middle(boxOf(ancestor));
      }
    }
  }

  function findFault(element) {
    const point = [];
    for (const axis of AXES) {
      let { [axis.start]: start, [axis.end]: end } = boxOf(element);
      for (const { ancestor, scrolls, isAbbreviated } of clippingAncestors(element, axis)) {
        const { [axis.start]: first, [axis.end]: last } = boxOf(ancestor);
        const excess = Math.max(first - start, end - last);
        const isLarger = scrolls && end - start > last - first;
        if (excess > TOLERANCE_PIXELS && !isLarger && !isAbbreviated) return `is cut off by ${Math.round(excess)} px in ${describe(ancestor)}`;
        [start, end] = [Math.max(start, first), Math.min(end, last)];
      }
      if (end <= start) return "";
      point.push((start + end) / 2);
    }
    // Only what is drawn above the element counts. The middle of a wrapped line may not belong to the element at all.
    const stack = document.elementsFromPoint(...point);
    const above = stack.slice(0, Math.max(stack.indexOf(element), 0));
    const cover = above.find((other) => !element.contains(other) && !other.contains(element) && other.closest(OVERLAYS) === element.closest(OVERLAYS));
    return cover ? `is covered by ${describe(cover)}` : "";
  }

  const hasText = (element) => [...element.childNodes].some((node) => node.nodeType === Node.TEXT_NODE && node.data.trim());
  const isForScreenReaders = (element) => !!element && (getComputedStyle(element).clipPath === "inset(50%)" || isForScreenReaders(element.parentElement));
  const faults = [];
  for (const element of scope.querySelectorAll("*")) {
    if (!(element.matches(IMPORTANT) || hasText(element)) || element.matches(".skip, option") || isForScreenReaders(element)) continue;
    if (!element.checkVisibility({ visibilityProperty: true, opacityProperty: true }) || !findFault(element)) continue;
    const undo = [];
    scrollToMiddle(element, undo);
    const fault = findFault(element);
    for (const step of undo) step();
    if (fault) faults.push(`${describe(element)} ${fault}`);
  }
  return faults;
}
