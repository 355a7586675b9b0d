"""Step-by-step explanations of how a fetch would be served."""
