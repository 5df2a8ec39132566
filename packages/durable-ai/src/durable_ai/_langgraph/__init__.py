"""LangGraph: gives the answers of a node to the questions that were shown."""
