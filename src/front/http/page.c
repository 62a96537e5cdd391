/* SPDX-License-Identifier: MIT */
#include "front/http/page.h"

const unsigned char page_index_html[] = {
#embed "page/index.html" suffix(, 0)
};

const unsigned char page_style_css[] = {
#embed "page/style.css" suffix(, 0)
};

const unsigned char page_main_js[] = {
#embed "page/main.js" suffix(, 0)
};

const unsigned char page_plot_js[] = {
#embed "page/plot.js" suffix(, 0)
};

const unsigned char page_icon_svg[] = {
#embed "page/icon.svg" suffix(, 0)
};
