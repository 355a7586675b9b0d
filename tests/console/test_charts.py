"""The console's time series plots."""

from xml.etree import ElementTree

from barnabas.operations.web.console.charts import plot


def test_a_plot_has_a_line_and_labels_but_no_script_or_style():
    elements = list(ElementTree.fromstring(plot([(0, 1), (30, 8), (60, 4)], "number")).iter())
    assert {"1 min ago", "now", "0", "4", "8"} <= {element.text for element in elements}
    assert any("line" in element.get("class", "") and " L" in element.get("d", "") for element in elements)
    assert not [element for element in elements if element.tag.endswith(("script", "style"))]
