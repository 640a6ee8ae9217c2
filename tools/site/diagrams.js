// Draws the Mermaid blocks. The library is large, so only pages with a diagram load it.
{
  const blocks = document.querySelectorAll("code.language-mermaid");
  if (blocks.length > 0) {
    const library = document.createElement("script");
    library.src = new URL("mermaid/dist/mermaid.min.js", document.currentScript.src);
    library.onload = () => {
      for (const block of blocks) {
        const diagram = document.createElement("div");
        diagram.className = "mermaid";
        diagram.textContent = block.textContent;
        block.parentElement.replaceWith(diagram);
      }
      mermaid.initialize({ startOnLoad: false, theme: "neutral" });
      mermaid.run();
    };
    document.head.append(library);
  }
}
