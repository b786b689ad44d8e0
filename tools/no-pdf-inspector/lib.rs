//! The names that anydoc needs in order to compile. The crate `media` never gives it a PDF.

pub enum PdfError {
    Encrypted,
    Io(std::io::Error),
    NotAPdf(String),
    InvalidStructure,
    Parse(String),
}

pub struct Outcome {
    pub pdf_type: (),
    pub page_count: u32,
    pub pages_needing_ocr: Vec<u32>,
    pub has_encoding_issues: bool,
    pub markdown: Option<String>,
}

pub fn process_pdf_mem(_: &[u8]) -> Result<Outcome, PdfError> {
    Err(PdfError::Parse("anydoc's PDF reader is not built".to_owned()))
}

pub fn extract_pages_markdown_mem(pdf: &[u8], _: Option<&[u32]>) -> Result<Outcome, PdfError> {
    process_pdf_mem(pdf)
}
